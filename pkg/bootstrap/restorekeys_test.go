package bootstrap

import (
	"context"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/mustermetal/muster/pkg/bootstrap/internal/etcdrestore"
	"github.com/mustermetal/muster/pkg/election"
	"github.com/mustermetal/muster/pkg/encryption"
	"github.com/mustermetal/muster/pkg/member"
)

// etcdAt has all members at one revision.
type etcdAt struct {
	EtcdData
	revision int64
}

func (e etcdAt) Ask(_ context.Context, at ...netip.Addr) []member.EtcdStatus {
	return slices.Repeat([]member.EtcdStatus{{Revision: e.revision}}, len(at))
}

// cp3's etcd has joined the restored cluster before its agent learns of the restore.
func TestKeysAfterJoiningUnaware(t *testing.T) {
	for name, row := range map[string]struct {
		off      []string
		notReady bool // the restorer, cp1
		gets     bool
	}{
		"the restorer is off":       {off: []string{"cp1"}, gets: true},
		"the restorer is not ready": {notReady: true, gets: true},
		"no other is left":          {off: []string{"cp1", "cp2"}},
	} {
		t.Run(name, func(t *testing.T) {
			inVault(t, 3, true, func(t *testing.T, w *world, _ []string) {
				life := election.Life{Number: 1, Inst: w.named("cp1").inst, Name: "cp1"}
				cp3, etcd := w.named("cp3").agent(), &etcdAt{revision: life.Revision()}
				l := etcdrestore.New(cp3.session, etcdrestore.Deps{Restorer: cp3.Upkeep.Restorer, Encryption: cp3.Encryption, Etcd: etcd}).Controller
				for _, off := range row.off {
					w.powerOff(off)
				}
				w.pass(time.Minute) // until gossip has noticed
				if row.notReady {
					w.named("cp1").agent().session.Board.Update(func(s *member.Status) { s.Restore = "restoring etcd data" })
				}
				var restored encryption.Keys
				_ = fakeUpkeep{w.named("cp2")}.do("", func(*upkept) {
					own := w.book.vault.on["cp2"]
					own.file = own.file.Add()
					restored = own.file
				})
				doing, err := l.Rejoin(t.Context(), life)
				keys, _, _ := cp3.Encryption.EncryptionKeys()
				if doing.Pending == row.gets || keys.Equal(restored) != row.gets {
					t.Fatalf("%+v, %v; it has %v, and cp2 has %v", doing, err, keys, restored)
				}
				if row.gets {
					return
				}
				l.Publish(doing, err)
				etcd.revision = 0 // it restarts meanwhile
				w.pass(etcdrestore.KeysTimeout)
				if doing, err := l.Rejoin(t.Context(), life); doing.Pending {
					t.Errorf("it still waits: %+v, %v", doing, err)
				}
			})
		})
	}
}
