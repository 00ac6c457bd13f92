package election

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

// Lower is an operator's order to decide by a majority of the expected servers,
// floor(N/2)+1 and never fewer. It spreads to the servers in sight.
type Lower struct{}

// Supersede is an operator's order to replace the holder of GO, which the
// operator confirms to be dead.
type Supersede struct {
	Epoch uint64 // of that GO
	Dead  string // its hardware id
	// LoseCluster gives up a cluster that is sealed and not closed: every node of
	// it must be reset.
	LoseCluster bool
}

// Approve is an operator's order to believe the sealed cluster with this CA,
// where too few servers confirm it.
type Approve struct{ CAHash string }

func (Lower) event()     {}
func (Supersede) event() {}
func (Approve) event()   {}

// Preview is what an operator's order would do now, for a person to read first.
type Preview struct{ Effects, Risks []string }

// Preview says what Lower, Supersede or Approve would do, or why it is refused. Step
// checks the same again.
func (c Core) Preview(e Event) (Preview, error) {
	if !c.started {
		return Preview{}, errors.New("the fence is still starting on this server: try again in a moment")
	}
	if b := c.ownExclusion(); b != mayVote && b != excludedEvidence {
		return Preview{}, fmt.Errorf("this server cannot vote: %s", c.whyExcluded())
	}
	switch e := e.(type) {
	case Lower:
		return c.previewLower()
	case Supersede:
		return c.previewSupersede(e)
	case Approve:
		return c.previewApprove(e)
	}
	return Preview{}, fmt.Errorf("%T is not an operator command", e)
}

// whyExcluded says why this server does not vote, for whoever gives it an order.
func (c Core) whyExcluded() string {
	if c.ownExclusion() == excludedNoElector {
		return "it is not in spec.servers.electors"
	}
	if cause := c.exclusionCause(); cause != "" {
		return cause
	}
	return strings.Join(c.explainSurplus(), "; ")
}

// execute carries out an operator's order unless it is refused.
func (s *step) execute(e Event) {
	if _, err := s.Preview(e); err != nil {
		s.note("operator command refused: " + err.Error())
		return
	}
	switch e := e.(type) {
	case Lower:
		s.state.Lowered, s.dirty, s.check = true, true, true
	case Supersede:
		s.superseding, s.refusals, s.turn = e, nil, turn{slot: s.state.known()}
		s.check = true
	case Approve:
		s.adoptClaim(e.CAHash)
	}
}

func (c Core) previewLower() (Preview, error) {
	n, low := c.cfg.N, Majority(c.cfg.N)
	switch {
	case c.state.GoDecided() || c.state.IsSealed():
		return Preview{}, errors.New("GO has already been granted: no vote is waiting for a quorum")
	case c.state.Lowered:
		return Preview{}, fmt.Errorf("the quorum has already been lowered to %d of %d", low, n)
	case c.cfg.Q <= low:
		return Preview{}, fmt.Errorf("the quorum is already %d of %d and cannot be lowered: with fewer votes, both sides of a network partition could elect a leader", c.cfg.Q, n)
	}
	before, after := Tolerated(n, c.cfg.Q), Tolerated(n, low)
	return Preview{
		Effects: []string{fmt.Sprintf("the quorum will be %d of %d servers instead of %d; the change is saved to disk and sent to all reachable servers", low, n, c.cfg.Q)},
		Risks: []string{fmt.Sprintf("the number of wiped or surplus servers that the election can tolerate drops from %d to %d: make sure that at most %[2]d servers "+
			"have been reinstalled since their first boot, and that at most %[3]d are running with this user-data", before, after, n)},
	}, nil
}

func (c Core) previewSupersede(e Supersede) (Preview, error) {
	l, epoch, led := c.state.Leader()
	switch {
	case !led || !c.state.GoDecided():
		return Preview{}, fmt.Errorf("GO has not been granted in epoch %d, so there is no server to supersede: an unresponsive leader is replaced automatically after %s", epoch, silenceDelay)
	case e.Epoch != epoch:
		return Preview{}, fmt.Errorf("epoch %d is not the current epoch: GO for epoch %d is held by %s (hardware %s)", e.Epoch, epoch, l.Name, l.HW)
	case e.Dead != l.HW:
		return Preview{}, fmt.Errorf("hardware %s does not hold GO for epoch %d: GO is held by %s (hardware ID %s)", e.Dead, epoch, l.Name, l.HW)
	case l.Inst == c.state.Inst:
		return Preview{}, errors.New("this server holds GO and cannot supersede itself")
	case l.HW == c.state.Hardware.HW:
		return Preview{}, fmt.Errorf("this server was reinstalled on the hardware of the leader to be superseded, and cannot take part in this vote; run the command on one of: %s", c.successors())
	}
	if why := c.refuseToSupersede(e.LoseCluster); why != "" {
		return Preview{}, errors.New(why)
	}
	if c.state.Config != c.hash { // the cluster is sealed, otherwise this server would be excluded
		return Preview{}, errors.New("this server's spec.servers settings (expect, quorum or electors) differ from those used to form the cluster, so it would count votes " +
			"incorrectly; run the command on another server, or restore the original user-data on this server")
	}
	if !c.self.Eligible || c.candidate == (Leader{}) {
		return Preview{}, fmt.Errorf("this server is not eligible or not ready to become a control plane; run the command on an eligible server: %s", c.successors())
	}
	if slices.Contains(c.state.voidWith(l), c.candidate.CAHash) {
		return Preview{}, fmt.Errorf("this server has the CA of the lost cluster (%s) and needs a new CA to become the leader: reset "+
			"the server first (kubeadm reset -f, remove /etc/kubernetes/pki and /var/lib/muster/pki/kubernetes, systemctl restart muster)", c.candidate.CAHash)
	}
	return c.supersedePreview(e, l), nil
}

func (c Core) supersedePreview(e Supersede, l Leader) Preview {
	slot, need := c.state.known(), Majority(c.cfg.N)
	here := c.votersFor(slot)
	o := Preview{
		Effects: []string{
			fmt.Sprintf("%s (%s, hardware %s) will lose GO for epoch %d; this server will lead epoch %d with its own CA once %d of %d servers, excluding %s, vote for it; %d present (%s)",
				l.Name, l.Address, l.HW, e.Epoch, e.Epoch+1, need, c.cfg.N, l.Name, len(here), c.names(here)),
			fmt.Sprintf("the cluster CA %s will become invalid: all servers will reject anything that %s created", l.CAHash, l.Name),
		},
		Risks: []string{fmt.Sprintf("if %s is still running, it may be creating a second cluster: power it off or disconnect it before you confirm; "+
			"if it boots again, it will not start Kubernetes and must be reinstalled", l.Name)},
	}
	if c.state.IsSealed() {
		o.Risks = []string{
			fmt.Sprintf("if %s is still running, there will be two clusters: power it off or disconnect it before you confirm, and never boot it from its disk again: "+
				"it would run the old cluster and announce its addresses until it learns that it was superseded", l.Name),
			"the cluster is sealed: all of its data will be lost, and every node that joined it must be reset",
		}
	}
	return o
}

// successors names who may lead next.
func (c Core) successors() string {
	l, _, _ := c.state.Leader()
	var able []string
	for _, hw := range c.roll.eligible {
		if hw != l.HW {
			able = append(able, hw)
		}
	}
	if len(able) == 0 {
		return "none is reachable; boot a server that matches spec.servers.eligible"
	}
	return c.names(able)
}

// refuseToSupersede says why this server does not let the holder of GO be
// superseded now. It is empty when it does.
func (c *Core) refuseToSupersede(loseCluster bool) string {
	l, epoch, _ := c.state.Leader()
	switch {
	case c.state.Sealed.Closed:
		return "too late to supersede: etcd already has a second voting member; restore etcd from a surviving member or a snapshot, or start over with a new spec.id"
	case c.state.IsSealed() && !loseCluster:
		return fmt.Sprintf("the cluster was already formed in epoch %d (CA %s); to abandon the entire cluster, add --lose-cluster", epoch, l.CAHash)
	case c.roll.has(l.Inst):
		return fmt.Sprintf("%s is still reachable from %s; power it off or disconnect it, and wait until bootstrap status no longer lists it", l.Name, c.self.Name)
	}
	return ""
}

// noteRefusal records why another elector refuses to supersede the holder of GO.
func (s *step) noteRefusal(from Sender, m Message) {
	if s.superseding == (Supersede{}) || m.Refusal == "" {
		return
	}
	s.refusals = slices.DeleteFunc(slices.Clone(s.refusals), func(x remark) bool { return x.inst == from.Inst })
	s.refusals = append(s.refusals, remark{inst: from.Inst, text: m.Name + " refused: " + m.Refusal})
}

func (c Core) explainSuperseding() string {
	l, _, _ := c.state.Leader()
	slot := c.state.known()
	here := c.votersFor(slot)
	text := fmt.Sprintf("superseding %s: %d of %d votes needed, %d present (%s)", l.Name, c.quorum(slot), c.cfg.N, len(here), c.names(here))
	for _, r := range c.refusals {
		text += "; " + r.text
	}
	if why := c.refuseToSupersede(c.superseding.LoseCluster); why != "" {
		text += "; " + why
	}
	return text + "; to cancel, restart muster.service"
}

func (c Core) previewApprove(e Approve) (Preview, error) {
	if c.state.IsSealed() {
		return Preview{}, fmt.Errorf("this server already belongs to the cluster with CA %s", c.state.Sealed.CAHash)
	}
	for _, x := range c.claims {
		if x.sealed.CAHash == e.CAHash {
			return Preview{
				Effects: []string{fmt.Sprintf("this server will trust %s and join its cluster, which has CA %s", c.roll.name(x.hw), e.CAHash)},
				Risks: []string{"verify the hash on a control plane that you trust (kubeadm token create --print-join-command prints it): " +
					"with the wrong hash, this server would join another cluster"},
			}, nil
		}
	}
	said := c.claimedCAs()
	if said == "" {
		return Preview{}, errors.New("nothing to approve: no reachable server reports an existing cluster; run bootstrap status to see what this server is waiting for")
	}
	return Preview{}, fmt.Errorf("no reachable server reports a cluster with CA %s: %s", e.CAHash, said)
}

// claimedCAs lists the CAs of the clusters that servers in sight claim to be in.
func (c Core) claimedCAs() string {
	by := map[string][]string{}
	for _, x := range c.claims {
		by[x.sealed.CAHash] = append(by[x.sealed.CAHash], x.hw)
	}
	var out []string
	for ca, hardware := range by {
		out = append(out, c.names(hardware)+": CA "+ca)
	}
	slices.Sort(out)
	return strings.Join(out, "; ")
}
