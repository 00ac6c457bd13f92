package status

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/membership"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/rollout"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/seam"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/election"
	"github.com/mustermetal/muster/pkg/member"
)

// Reporter says how this server is, and the others that it knows of.
type Reporter struct {
	*session.Session
	network        seam.Network
	kubernetes     statusAPI
	known          *rollout.SpecState
	roles          roleProblems
	restoreProblem func() string
	joinPolicy     func() *member.DoorStatus
	system         seam.System
	etcd           seam.EtcdData
	origin         atomic.Pointer[string] // what is to be said of this instance's beginning
}

// SetOrigin records a note on how this instance began, which status shows until the node is Ready.
func (s *Reporter) SetOrigin(text string) { s.origin.Store(&text) }

// Status is what this server says of itself.
func (s *Reporter) Status(ctx context.Context) member.Status {
	health := s.health(ctx)
	status := s.Board.Read()
	status.Health = health
	status.Time = s.Now()
	status.Spec, _ = s.known.Read()
	if found, err := s.network.Addresses(); err == nil {
		status.Network.ElasticIPs = found
	}
	if status.Waiting == "" && status.Phase == member.RollCall {
		status.Waiting = "the roll call"
	}
	var texts []string
	if origin := s.origin.Load(); origin != nil && status.Phase != member.Ready {
		texts = append(texts, *origin)
	}
	if s.Connected.Load() {
		status.NodeCA, status.Door = s.kubernetes.NodeCA(), s.joinPolicy()
		texts = append(texts, s.Fence.Problems()...)
		texts = append(texts, s.roles.SurplusProblems()...)
		texts = append(texts, s.searchProblems()...)
		texts = append(texts, s.roles.EligibleProblems(status)...)
	}
	for _, text := range []string{s.Directory.Problem(), s.restoreProblem(), rollout.AgentProblem(status.Agent), s.known.Problem()} {
		if text != "" {
			texts = append(texts, text)
		}
	}
	for _, text := range texts {
		if strings.Contains(status.Waiting, text) || strings.Contains(status.Problem, text) {
			continue // said already
		}
		if status.Problem != "" {
			status.Problem += "\n"
		}
		status.Problem += text
	}
	return status
}

// StatusForAnybody is for a caller that has shown no more than the secret. Behind a closed door
// that is what a server needs to join, or to restore.
func (s *Reporter) StatusForAnybody(ctx context.Context) member.Status {
	if !s.Connected.Load() || !s.Fabric.Keys.State().Closed {
		return s.Status(ctx)
	}
	own := s.Board.Read()
	return member.Status{Member: own.Member, Since: own.Since, Time: s.Now(), Decree: own.Decree, Door: &member.DoorStatus{Keys: s.Fabric.Keys.State()}}
}

// health is looked at when somebody asks, and costs an idle server nothing.
func (s *Reporter) health(ctx context.Context) *member.Health {
	if !s.Connected.Load() {
		return nil
	}
	h := &member.Health{Directory: s.Directory.Available.Load(), FullDisk: s.system.FullDisk()}
	if own := s.Board.Read(); own.Role == member.ControlPlane && s.HasNode() {
		ctx, cancel := context.WithTimeout(ctx, session.StatusTimeout/4) // who asks must not take this server for silent
		defer cancel()
		h.Etcd = &s.etcd.Ask(ctx, own.Address)[0]
	}
	return h
}

// Settled says that the cluster is formed as far as this server knows, so that
// looking for peers may slow down.
func (s *Reporter) Settled() bool {
	return s.Board.Read().Decree.State == string(election.PhaseSealed)
}

// Alive feeds systemd's watchdog: the flow is alive as long as its locks are not
// held for ever; what it waits for may take hours and is in status.
func (s *Reporter) Alive() error {
	s.Board.Read()
	if s.Connected.Load() {
		s.Fence.Decree()
	}
	return nil
}

// Servers is the status of every server that this one knows of, by name: those
// that answer, those in sight that do not, and those only the directory knows.
func (s *Reporter) Servers(ctx context.Context) []member.Status {
	all, _ := s.list(ctx, s.Status(ctx), s.QueryAll)
	return all
}

// list goes by the members on this disk where the directory has not listed them.
func (s *Reporter) list(ctx context.Context, own member.Status, ask func(context.Context) []session.Reply) (out []member.Status, listed bool) {
	if out = []member.Status{own}; !s.Connected.Load() {
		return out, false
	}
	seen, stopped := map[string]bool{own.Inst: true}, map[string]bool{}
	asked := make(chan []session.Reply, 1)
	go func() { asked <- ask(ctx) }()
	rows := s.ListMembers(ctx)
	if listed = len(rows) > 0; !listed {
		for _, m := range s.Fabric.Restore.Members() {
			if !m.Removed {
				rows = append(rows, member.Member{Inst: m.Inst, HW: m.HW, Name: m.Name, Address: m.Address, Role: m.Role})
			}
		}
	}
	for _, one := range <-asked {
		stopped[one.Peer.Inst] = errors.Is(one.Err, syscall.ECONNREFUSED)
		if seen[one.Peer.Inst] || one.Err != nil && one.Unreachable {
			continue
		}
		seen[one.Peer.Inst] = true
		if one.Err != nil {
			one.Status = unanswered(one, rows)
		}
		out = append(out, one.Status)
	}
	for _, row := range rows {
		if !seen[row.Inst] {
			out = append(out, s.outOfSight(row, own.Address))
		}
	}
	for i := range out {
		out[i].AgentStopped = stopped[out[i].Inst]
	}
	lagging(out)
	slices.SortFunc(out, func(x, y member.Status) int {
		return cmp.Or(cmp.Compare(x.Name, y.Name), cmp.Compare(x.Inst, y.Inst))
	})
	if own.Decree.State == string(election.PhaseSealed) && listed && !s.Joining() {
		inSight := s.Fabric.Gossip.Peers()
		out = append(out, missing(s.Cluster.Spec, out, inSight)...)
		out = append(out, membership.MissingControlPlanes(s.Cluster.Spec, rows, inSight)...)
	}
	return out, listed
}

func (s *Reporter) outOfSight(row member.Member, from netip.Addr) member.Status {
	text := "not in sight"
	if row.Phase != "" {
		text += "; it was last in phase " + string(row.Phase)
	}
	silent, _ := s.Absences.Silence(row.Inst, s.Now())
	return member.Status{Member: row, SilentSince: s.Now().Add(-silent), Problem: fmt.Sprintf("%s: is it powered on, and does its network reach %s?", text, from)}
}

// missing is a line for the expected servers that nobody knows in a cluster that
// was formed without them; before, the sentence of the wait for votes tells. Such a
// server has no name yet. Its address is told where discovery lists it. Servers in
// sight with joining user-data are none of the expected ones.
func missing(spec cluster.Spec, known []member.Status, inSight []seam.Peer) []member.Status {
	hardware, at := map[string]bool{}, map[netip.Addr]bool{}
	for _, s := range known {
		joined := slices.ContainsFunc(inSight, func(p seam.Peer) bool { return p.Inst == s.Inst && p.Joining })
		if s.HW != "" && !joined {
			hardware[s.HW] = true
		}
		at[s.Address] = true
	}
	n := spec.Servers.Expect - len(hardware)
	if n <= 0 {
		return nil
	}
	text := fmt.Sprintf("%d of %d expected servers never answered, or were removed; the cluster was formed without them, they join when they are powered on", n, spec.Servers.Expect)
	var silent []string
	for _, d := range spec.Discovery {
		for _, address := range d.Static {
			if !at[address] {
				silent, at[address] = append(silent, address.String()), true
			}
		}
	}
	if len(silent) > 0 {
		text += "; of the addresses in spec.discovery nobody is at " + strings.Join(silent, ", ")
	}
	return []member.Status{{Problem: text}}
}

// lagging says of each server that answers why it does not run by the newest revision
// of the spec that anybody knows.
func lagging(servers []member.Status) {
	var newest uint64
	for _, s := range servers {
		newest = max(newest, s.Spec.Newest)
	}
	for i := range servers {
		s := &servers[i].Spec
		if servers[i].Time.IsZero() || s.Revision >= newest {
			continue
		}
		s.Newest = newest
		switch {
		case s.Lag != "":
		case servers[i].Phase == member.Ready:
			s.Lag = fmt.Sprintf("it checks every %s, then saves the revision and restarts its agent", rollout.WorkerPollInterval)
		default:
			s.Lag = "it takes the revision when it is a node of the cluster"
		}
	}
}

func unanswered(one session.Reply, rows []member.Member) member.Status {
	status := member.Status{Member: member.Member{Inst: one.Peer.Inst, HW: one.Peer.HW, Address: one.Peer.Address, Name: one.Peer.Address.String()}}
	for _, row := range rows {
		if row.Inst == one.Peer.Inst {
			status.Member = row
		}
	}
	status.SilentSince = one.Sent
	status.Problem = "in sight but does not answer: " + one.Err.Error()
	return status
}

// AgentAnswer says which program answers, and whether this server is ready.
func (s *Reporter) AgentAnswer() (sha256 string, ready bool, err error) {
	st := s.Board.Read()
	if st.Agent.SHA256 == "" {
		return "", false, fmt.Errorf("the agent does not know its own program yet: %w", agent.ErrNotReady)
	}
	return st.Agent.SHA256, st.Phase == member.Ready || s.AwaitsAgent.Load(), nil
}
