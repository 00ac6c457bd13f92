package election

import (
	"strings"
	"testing"
	"time"

	"github.com/mustermetal/muster/pkg/cluster"
)

// TestLower: a majority decides on an operator's order, never fewer.
func TestLower(t *testing.T) {
	w := newWorld(t, 5, cluster.QuorumSafe)
	w.bootAll()
	big, small := w.servers[:3], w.servers[3:]
	w.meet(big...)
	w.meet(small...)
	w.run(time.Hour)
	w.wantPhases("forming forming forming forming forming")
	order, err := w.servers[1].core.Preview(Lower{})
	if err != nil || !strings.Contains(order.Risks[0], "wiped or surplus servers that the election can tolerate drops from 2 to 0") {
		t.Errorf("%+v, %v", order, err)
	}
	w.step(w.servers[1], Lower{})
	w.step(w.servers[4], Lower{})
	w.run(time.Hour)
	w.wantPhases("go go go forming forming")
	if got := refusal(w.servers[4], Lower{}); got != "the quorum has already been lowered to 3 of 5" {
		t.Errorf("%q", got)
	}
	if got := w.servers[3].core.Problems(); len(got) != 1 || !strings.HasPrefix(got[0], "an operator lowered the quorum to 3 of 5") {
		t.Errorf("Problems = %q", got)
	}
	w.meet(w.servers...)
	w.run(time.Minute)
	w.wantPhases("go go go go go")
	if len(w.goHeld) != 1 {
		t.Errorf("GO was held by %v", sorted(w.goHeld))
	}
}

// TestLowerRefused where it would change nothing, or too much.
func TestLowerRefused(t *testing.T) {
	w := newWorld(t, 2, cluster.QuorumSafe)
	w.bootUp(w.servers[0])
	if got := refusal(w.servers[0], Lower{}); !strings.HasPrefix(got, "the quorum is already 2 of 2 and cannot be lowered") {
		t.Errorf("%q", got)
	}
	if got := refusal(toGo(t, 4).servers[1], Lower{}); !strings.HasPrefix(got, "GO has already been granted") {
		t.Errorf("%q", got)
	}
}

// TestApprove: a server of two that lost its disk can be confirmed by one only;
// an operator vouches for the rest.
func TestApprove(t *testing.T) {
	w := formed(t, 2)
	w.step(w.servers[0], InitDone{Endpoint: "e:6443"})
	w.run(time.Minute)
	w.servers[1].wipe()
	w.bootUp(w.servers[1])
	ca := "sha256:ca-inst001"
	if got := refusal(w.servers[1], Approve{CAHash: ca}); !strings.HasPrefix(got, "nothing to approve: no reachable server reports an existing cluster") {
		t.Errorf("%q", got)
	}
	w.meet(w.servers...)
	w.run(time.Hour)
	w.wantPhases("sealed forming")
	if got := w.servers[1].core.Explain(); !strings.Contains(got, "bootstrap approve --ca "+ca) {
		t.Errorf("Explain = %q", got)
	}
	if got := refusal(w.servers[1], Approve{CAHash: "sha256:other"}); got != "no reachable server reports a cluster with CA sha256:other: cp0: CA "+ca {
		t.Errorf("%q", got)
	}
	w.step(w.servers[1], Approve{CAHash: ca})
	w.wantPhases("sealed sealed")
	if l := w.servers[1].core.Decree().Leader; l.Name != "cp0" {
		t.Errorf("the leader is %q, expected cp0", l.Name)
	}
}
