package restore

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/election"
	"github.com/mustermetal/muster/pkg/member"
)

// A wrong clock must not decide which snapshot is the newest.
func TestSnapshotsAreOrderedByRevision(t *testing.T) {
	future := member.Snapshot{SHA256: "future", Revision: 1_000, Time: noon.AddDate(0, 9, 0)}
	recent := member.Snapshot{SHA256: "recent", Revision: 90_000_000, Time: noon.Add(-time.Hour)}
	restored := member.Snapshot{SHA256: "restored", Revision: election.Life{Number: 1}.Revision() + 5, Time: noon.AddDate(-1, 0, 0)}
	var worker heard
	for want, all := range map[string][]member.Snapshot{"recent": {future, recent}, "restored": {future, recent, restored}} {
		worker.Snapshots = all
		s := survey{answers: []heard{worker}}
		if from, err := s.best(); err != nil || from.SHA256 != want {
			t.Errorf("%+v, %v, want %s", from, err, want)
		}
		if list := strings.Join(s.list(noon), "\n"); !strings.Contains(list, "revision 1000, dated in the future") {
			t.Error(list)
		}
		s.own.Data, s.own.Etcd.Revision = true, 2_000
		if _, err := s.best(); err == nil {
			t.Error("the snapshot from the future hides that the survivor is stale")
		}
	}
}

// tooSmall is a server on which no restore can work.
type tooSmall struct{ *server }

func (tooSmall) CheckRestore(election.Life) error { return errors.New("the database fills the quota") }

func TestImpossibleRestoreStopsNothing(t *testing.T) {
	cp1 := newRack(t).servers["cp1"]
	cp1.Server = tooSmall{cp1}
	_, err := cp1.Order(t.Context(), agent.RestoreOrder{Dead: []string{"cp2", "cp3"}}, true)
	if err == nil || !strings.Contains(err.Error(), "fills the quota") || cp1.stopped.Load() || must(cp1.State()).Life.Number != 0 {
		t.Errorf("%v; etcd stopped: %t", err, cp1.stopped.Load())
	}
}
