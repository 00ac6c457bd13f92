package e2e

import (
	"errors"
	"fmt"
	"net/netip"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/test/rig"
)

// The server that holds GO loses its power for good before the cluster is sealed:
// nobody takes over, an operator's order makes the others one cluster, and the old
// server starts nothing when it is back, alone or among them.
func TestSupersede(t *testing.T) {
	for _, s := range []struct {
		shape
		when  string
		reach func(*formation) *rig.Server
		reset bool // at the end, as the old server asks for
	}{
		{shape{controlPlanes: 3}, "its API server is healthy", (*formation).awaitFirstAPIServer, true},
		{shape{controlPlanes: 3, workers: 2}, "its kubelet runs", (*formation).awaitFirstKubelet, false},
	} {
		t.Run(s.String(), func(t *testing.T) {
			if s.workers > 0 {
				long(t, "the same with a leader lost earlier")
			}
			c := form(t, s.shape)
			c.bootAll()
			old := s.reach(c)
			c.must(old.PowerLoss(c.ctx))
			t.Logf("power loss at %s when %s", old.Name, s.when)
			h := &heldGO{formation: c, old: old, all: c.servers, workers: s.workers}
			c.servers = slices.DeleteFunc(slices.Clone(c.servers), func(x *rig.Server) bool { return x.Name == old.Name })

			for _, part := range []struct {
				name string
				test func(*testing.T)
			}{
				{"nobody takes over", h.testNobodyTakesOver},
				{"the order is weighed", h.testOrderIsWeighed},
				{"the others form one cluster", h.testOthersForm},
				{"the old server alone starts nothing", h.testOldAlone},
				{"the old server among the others starts nothing", h.testOldAmongOthers},
			} {
				if !t.Run(part.name, part.test) {
					return // each begins where the one before it ended
				}
			}
			if s.reset {
				t.Run("the old server joins after a reset", h.testOldJoins)
			}
		})
	}
}

// heldGO is a formation whose first control plane was lost between GO and sealed.
// Its servers are the others.
type heldGO struct {
	*formation
	old     *rig.Server
	hw      string        // of old
	all     []*rig.Server // old too
	workers int
	inits   int         // runs of kubeadm init on old before its power loss
	next    *rig.Server // leads the next epoch
}

// awaitFirstKubelet waits until kubeadm init is under way far enough for the disk
// to hold half a node.
func (c *formation) awaitFirstKubelet() *rig.Server {
	c.t.Helper()
	s := c.awaitPhase(string(member.Initialising), string(member.ControlPlane), 3*time.Minute)
	c.eventually(2*time.Minute, "the kubelet of "+s.Name, func() error {
		_, err := s.Exec(c.ctx, "systemctl", "is-active", layout.UnitKubelet)
		return err
	})
	return s
}

// awaitFirstAPIServer waits until the first control plane draws traffic: nearer
// to sealed it hardly gets.
func (c *formation) awaitFirstAPIServer() *rig.Server {
	c.t.Helper()
	eip := netip.PrefixFrom(rig.ElasticIP, 32)
	var found *rig.Server
	c.eventually(4*time.Minute, "a route to the Elastic IP", func() error {
		hops, err := c.rig.ToR().NextHops(c.ctx, eip)
		if err != nil {
			return err
		}
		i := slices.IndexFunc(c.servers, func(s *rig.Server) bool { return slices.Contains(hops, s.Addr) })
		if i < 0 {
			return fmt.Errorf("next hops are %v", hops)
		}
		found = c.servers[i]
		return nil
	})
	return found
}

// testNobodyTakesOver: each of the others says who is gone and what an operator
// may do. They are told to start anew, so that whoever would ever propose itself
// does it now, and then watched for longer than any of them waits for a turn.
func (h *heldGO) testNobodyTakesOver(t *testing.T) {
	h.t = t
	h.awaitOrderNamed()
	for _, s := range h.servers {
		_, err := s.Exec(h.ctx, "systemctl", "restart", "muster.service")
		h.must(err)
	}
	h.awaitOrderNamed()
	// A server proposes itself 5 s after the one before it in the order of the
	// hardware ids, and doubles its pause after a nack up to 10 s (docs/fence.md).
	quiet := time.Duration(len(h.servers))*5*time.Second + 10*time.Second
	h.eventually(quiet+30*time.Second, fmt.Sprintf("every server to wait for %s by its own clock", quiet), func() error {
		for _, s := range h.servers {
			st := h.status(s)
			if st.Decree.State != "go" || st.Decree.Epoch != 0 || st.Decree.LeaderName != h.old.Name {
				t.Fatalf("%s knows the decree %+v, expected go of epoch 0 by %s", s.Name, st.Decree, h.old.Name)
			}
			if took := st.Time.Sub(st.Since); took < quiet {
				return fmt.Errorf("%s is in phase %s for %s", s.Name, st.Phase, took.Round(time.Second))
			}
		}
		return nil
	})
	for _, s := range h.servers {
		h.startsNothing(s, layout.UnitKubelet, layout.UnitKubeadmInit, layout.UnitKubeadmJoin) // the speaker may run, with nothing to say
		t.Logf("%s waits: %s", s.Name, h.status(s).Waiting)
	}
	h.initsRanOn()
}

// awaitOrderNamed waits until each of the others names the command.
func (h *heldGO) awaitOrderNamed() {
	h.t.Helper()
	command := regexp.MustCompile(`if it is permanently lost, power it off and run on an eligible server \(([^)]*)\): bootstrap supersede --epoch 0 --confirm-dead ([0-9a-f]{32})$`)
	var able []string
	for _, s := range h.servers[:len(h.servers)-h.workers] {
		able = append(able, s.Name)
	}
	for _, s := range h.servers {
		h.eventually(time.Minute, s.Name+" to say what happened and what an operator may do", func() error {
			list, err := readStatus(h.ctx, s)
			if err != nil {
				return err
			}
			i := slices.IndexFunc(list, func(one member.Status) bool { return one.Name == s.Name })
			if i < 0 {
				return fmt.Errorf("status does not list it: %+v", list)
			}
			said := list[i].Waiting
			found := command.FindStringSubmatch(said)
			if found == nil || !strings.HasPrefix(said, "the cluster: "+h.old.Name+" was elected to create the first control plane and is not responding") {
				return fmt.Errorf("it is in phase %s and waits for %q, problem %q", list[i].Phase, said, list[i].Problem)
			}
			if named := strings.Split(found[1], ", "); !slices.Equal(named, able) {
				return fmt.Errorf("it names %q as those who may lead, expected %q", named, able)
			}
			if h.hw = found[2]; list[i].Problem != "" {
				return fmt.Errorf("its problem is %q", list[i].Problem)
			}
			return nil
		})
	}
}

// testOrderIsWeighed: what is wrong is refused, and without --yes nothing happens.
func (h *heldGO) testOrderIsWeighed(t *testing.T) {
	h.t = t
	h.next = h.servers[0]
	before := h.votes()
	otherHW := h.status(h.next).HW
	for _, wrong := range []struct {
		on        *rig.Server
		epoch, hw string
		want      string
	}{
		{h.servers[len(h.servers)-1], "0", h.hw, "not eligible or not ready to become a control plane"},
		{h.next, "0", otherHW, "does not hold GO for epoch 0: GO is held by " + h.old.Name},
		{h.next, "1", h.hw, "epoch 1 is not the current epoch"},
	} {
		if wrong.want == "not eligible or not ready to become a control plane" && h.workers == 0 {
			continue
		}
		for _, yes := range [][]string{nil, {"--yes"}} {
			argv := append([]string{"bootstrap", "supersede", "--epoch", wrong.epoch, "--confirm-dead", wrong.hw}, yes...)
			_, err := wrong.on.Exec(h.ctx, argv...)
			if code := exitCode(err); code != 77 || !strings.Contains(fmt.Sprint(err), wrong.want) {
				t.Errorf("%s: %q: exit %d, %v; expected 77 and %q", wrong.on.Name, argv, code, err, wrong.want)
			}
		}
	}
	said, err := h.next.Exec(h.ctx, "bootstrap", "supersede", "--epoch", "0", "--confirm-dead", h.hw)
	h.must(err)
	t.Logf("dry run on %s:\n%s", h.next.Name, said)
	for _, want := range []string{h.old.Name + " (" + h.old.Addr.String(), "will lose GO for epoch 0; this server will lead epoch 1", "will become invalid", "DANGER: if " + h.old.Name + " is still running", "Dry run: nothing was changed. Add --yes"} {
		if !strings.Contains(said, want) {
			t.Errorf("the dry run lacks %q", want)
		}
	}
	if after := h.votes(); !slices.Equal(after, before) {
		t.Errorf("what the servers voted changed: %q, before %q", after, before)
	}
	h.awaitOrderNamed()
}

// votes are the sums of what the servers wrote down for the election.
func (h *heldGO) votes() []string {
	h.t.Helper()
	var sums []string
	for _, s := range h.servers {
		out, err := s.Exec(h.ctx, "sh", "-c", "sha256sum "+layout.Elect+"/state.*")
		h.must(err)
		sums = append(sums, s.Name+": "+out)
	}
	return sums
}

func exitCode(err error) int {
	var exit *exec.ExitError
	if errors.As(err, &exit) {
		return exit.ExitCode()
	}
	return -1
}

func (h *heldGO) testOthersForm(t *testing.T) {
	h.t = t
	began := time.Now()
	said, err := h.next.Exec(h.ctx, "bootstrap", "supersede", "--epoch", "0", "--confirm-dead", h.hw, "--yes")
	h.must(err)
	if strings.Contains(said, "nothing was changed") {
		t.Errorf("supersede --yes says:\n%s", said)
	}
	h.eventually(30*time.Second, h.next.Name+" to hold GO of epoch 1", func() error {
		list, err := readStatus(h.ctx, h.next) // its agent starts again
		if err != nil {
			return err
		}
		for _, one := range list {
			if d := one.Decree; one.Name == h.next.Name && d.Epoch == 1 && d.LeaderName == h.next.Name && (d.State == "go" || d.State == "sealed") {
				return nil
			}
		}
		return fmt.Errorf("status there says %+v", list)
	})
	t.Logf("ordered -> GO of epoch 1 seen after %s", time.Since(began).Round(10*time.Millisecond))
	h.awaitReady(6 * time.Minute)
	h.testCluster(t, h.next)
	h.initsRanOn(h.next)
}

// testCluster looks at the cluster of servers, which one of them began.
func (h *heldGO) testCluster(t *testing.T, first *rig.Server) {
	t.Helper()
	h.rig.AdminOf(first)
	planes := len(h.servers) - h.workers
	testNodes(t, h.formation)
	testEtcd(t, h.formation, planes)
	testNextHops(t, h.formation, planes)
	for _, s := range h.servers {
		st := h.status(s)
		if st.Phase != member.Ready || st.Problem != "" || st.Decree.State != "sealed" || st.Decree.Epoch != 1 || st.Decree.LeaderName != first.Name {
			t.Errorf("status of %s: phase %s, problem %q, waits for %q, decree %+v", s.Name, st.Phase, st.Problem, st.Waiting, st.Decree)
		}
	}
}

// initsRanOn demands that of the others exactly these ran kubeadm init.
func (h *heldGO) initsRanOn(want ...*rig.Server) {
	h.t.Helper()
	for _, s := range h.servers {
		journal, err := s.Journal(h.ctx, layout.UnitKubeadmInit)
		h.must(err)
		ran := strings.Contains(journal, "Using Kubernetes version")
		if should := slices.ContainsFunc(want, func(x *rig.Server) bool { return x.Name == s.Name }); ran != should {
			h.t.Errorf("%s ran kubeadm init: %v, expected %v:\n%s", s.Name, ran, should, journal)
		}
	}
}
