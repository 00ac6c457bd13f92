package bootstrap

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
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/election"
	"github.com/mustermetal/muster/pkg/member"
)

// statusServer says how this server is, and the others that it knows of.
type statusServer struct {
	*session
	network        Network
	kubernetes     statusAPI
	known          *specWatch
	roles          roleProblems
	restoreProblem func() string
	joinPolicy     func() *member.DoorStatus
	system         System
	etcd           EtcdData
	origin         atomic.Pointer[string] // what is to be said of this instance's beginning
}

// setOrigin records a note on how this instance began, which status shows until the node is Ready.
func (s *statusServer) setOrigin(text string) { s.origin.Store(&text) }

// Status is what this server says of itself.
func (s *statusServer) Status(ctx context.Context) member.Status {
	health := s.health(ctx)
	status := s.board.read()
	status.Health = health
	status.Time = s.now()
	status.Spec, _ = s.known.read()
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
	if s.connected.Load() {
		status.NodeCA, status.Door = s.kubernetes.NodeCA(), s.joinPolicy()
		texts = append(texts, s.fence.problems()...)
		texts = append(texts, s.roles.surplusProblems()...)
		texts = append(texts, s.searchProblems()...)
		texts = append(texts, s.roles.eligibleProblems(status)...)
	}
	for _, text := range []string{s.directory.problem(), s.restoreProblem(), agentProblem(status.Agent), s.known.problem()} {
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
func (s *statusServer) StatusForAnybody(ctx context.Context) member.Status {
	if !s.connected.Load() || !s.fabric.Keys.State().Closed {
		return s.Status(ctx)
	}
	own := s.board.read()
	return member.Status{Member: own.Member, Since: own.Since, Time: s.now(), Decree: own.Decree, Door: &member.DoorStatus{Keys: s.fabric.Keys.State()}}
}

// health is looked at when somebody asks, and costs an idle server nothing.
func (s *statusServer) health(ctx context.Context) *member.Health {
	if !s.connected.Load() {
		return nil
	}
	h := &member.Health{Directory: s.directory.answers.Load(), FullDisk: s.system.FullDisk()}
	if own := s.board.read(); own.Role == member.ControlPlane && s.hasNode() {
		ctx, cancel := context.WithTimeout(ctx, askEach/4) // who asks must not take this server for silent
		defer cancel()
		h.Etcd = &s.etcd.Ask(ctx, own.Address)[0]
	}
	return h
}

// Settled says that the cluster is formed as far as this server knows, so that
// looking for peers may slow down.
func (s *statusServer) Settled() bool {
	return s.board.read().Decree.State == string(election.PhaseSealed)
}

// Alive feeds systemd's watchdog: the flow is alive as long as its locks are not
// held for ever; what it waits for may take hours and is in status.
func (s *statusServer) Alive() error {
	s.board.read()
	if s.connected.Load() {
		s.fence.read()
	}
	return nil
}

// Servers is the status of every server that this one knows of, by name: those
// that answer, those in sight that do not, and those only the directory knows.
func (s *statusServer) Servers(ctx context.Context) []member.Status {
	all, _ := s.list(ctx, s.Status(ctx), s.askAll)
	return all
}

// list goes by the members on this disk where the directory has not listed them.
func (s *statusServer) list(ctx context.Context, own member.Status, ask func(context.Context) []answer) (out []member.Status, listed bool) {
	if out = []member.Status{own}; !s.connected.Load() {
		return out, false
	}
	seen, stopped := map[string]bool{own.Inst: true}, map[string]bool{}
	asked := make(chan []answer, 1)
	go func() { asked <- ask(ctx) }()
	rows := s.knownRows(ctx)
	if listed = len(rows) > 0; !listed {
		for _, m := range s.fabric.Restore.Members() {
			if !m.Removed {
				rows = append(rows, member.Member{Inst: m.Inst, HW: m.HW, Name: m.Name, Address: m.Address, Role: m.Role})
			}
		}
	}
	for _, one := range <-asked {
		stopped[one.peer.Inst] = errors.Is(one.err, syscall.ECONNREFUSED)
		if seen[one.peer.Inst] || one.err != nil && one.unseen {
			continue
		}
		seen[one.peer.Inst] = true
		if one.err != nil {
			one.status = unanswered(one, rows)
		}
		out = append(out, one.status)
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
	if own.Decree.State == string(election.PhaseSealed) && listed && !s.joining() {
		inSight := s.fabric.Gossip.Peers()
		out = append(out, missing(s.cluster.Spec, out, inSight)...)
		out = append(out, lacking(s.cluster.Spec, rows, inSight)...)
	}
	return out, listed
}

func (s *statusServer) outOfSight(row member.Member, from netip.Addr) member.Status {
	text := "not in sight"
	if row.Phase != "" {
		text += "; it was last in phase " + string(row.Phase)
	}
	silent, _ := s.absences.of(row.Inst, s.now())
	return member.Status{Member: row, SilentSince: s.now().Add(-silent), Problem: fmt.Sprintf("%s: is it powered on, and does its network reach %s?", text, from)}
}

// missing is a line for the expected servers that nobody knows in a cluster that
// was formed without them; before, the sentence of the wait for votes tells. Such a
// server has no name yet. Its address is told where discovery lists it. Servers in
// sight with joining user-data are none of the expected ones.
func missing(spec cluster.Spec, known []member.Status, inSight []Peer) []member.Status {
	hardware, at := map[string]bool{}, map[netip.Addr]bool{}
	for _, s := range known {
		joined := slices.ContainsFunc(inSight, func(p Peer) bool { return p.Inst == s.Inst && p.Joining })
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
			s.Lag = fmt.Sprintf("it checks every %s, then saves the revision and restarts its agent", specEveryWorker)
		default:
			s.Lag = "it takes the revision when it is a node of the cluster"
		}
	}
}

func unanswered(one answer, rows []member.Member) member.Status {
	status := member.Status{Member: member.Member{Inst: one.peer.Inst, HW: one.peer.HW, Address: one.peer.Address, Name: one.peer.Address.String()}}
	for _, row := range rows {
		if row.Inst == one.peer.Inst {
			status.Member = row
		}
	}
	status.SilentSince = one.asked
	status.Problem = "in sight but does not answer: " + one.err.Error()
	return status
}

// knownRows reads the directory, here or at a control plane; without one there
// are no rows, and status shows those in sight.
func (s *session) knownRows(ctx context.Context) []member.Member {
	ctx, cancel := context.WithTimeout(ctx, askEach)
	defer cancel()
	if rows, err := s.directory.Members(ctx); err == nil {
		return rows
	}
	if !s.fabric.Trust.Enrolled() {
		return nil
	}
	d := s.fence.read()
	var rows []member.Member
	err := s.askControlPlane(ctx, d, func(ctx context.Context, p agent.Peer) (err error) {
		rows, err = s.fabric.Calls.Members(ctx, p)
		return err
	})
	if err != nil {
		s.log.Debug("reading the directory for status", "error", err)
	}
	return rows
}

var errNoRows = errors.New("the directory does not say who the members are; docs/runbook.md, \"The directory does not answer\"")

// members is the status of every member, to decide by: none is left out, and name and role
// are the directory's. One that does not answer has no time.
func (s *session) members(ctx context.Context) ([]member.Status, error) {
	rows := slices.DeleteFunc(s.knownRows(ctx), func(m member.Member) bool { return !m.HasAgent() })
	if len(rows) == 0 {
		return nil, errNoRows
	}
	var peers []Peer
	for _, m := range rows {
		peers = append(peers, Peer{Inst: m.Inst, Address: m.Address})
	}
	all := make([]member.Status, len(rows))
	for i, one := range s.askEvery(ctx, peers) {
		if one.err == nil {
			all[i] = one.status
		}
		all[i].Inst, all[i].Name, all[i].Role = rows[i].Inst, rows[i].Name, rows[i].Role
	}
	return all, nil
}
