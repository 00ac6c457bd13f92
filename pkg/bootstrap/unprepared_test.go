package bootstrap

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mustermetal/muster/pkg/member"
)

func TestUnpreparedServerIsNotElected(t *testing.T) {
	inWorld(t, 3, 2, func(t *testing.T, w *world) {
		w.named("cp1").prepareError = errors.New("kernel modules are not loaded")
		w.boot("cp1")
		pass(2 * time.Second)
		for _, name := range []string{"cp2", "cp3", "w1", "w2"} {
			w.boot(name)
		}
		pass(time.Minute) // an unfit leader would abdicate only after two minutes
		synctest.Wait()
		if d := w.status("cp2").Decree; d.State != "sealed" || d.Epoch != 0 || d.LeaderName == "cp1" {
			t.Errorf("decree %+v, want a sealed first epoch that another server leads", d)
		}
	})
}

type closedPorts struct{ error }

func (c closedPorts) BlocksPeers() string { return c.Error() }

func TestRollCallNamesTheHostFirewall(t *testing.T) {
	inWorld(t, 3, 2, func(t *testing.T, w *world) {
		w.named("w1").prepareError = closedPorts{errors.New("ufw is active")}
		w.boot("w1")
		pass(2 * time.Second)
		w.says("w1", member.RollCall, "no leader yet: ufw is active; ")
	})
}
