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

// Reporter reports the status of this server and of the others that it knows.
type Reporter struct {
	*session.Session
	network        seam.Network
	kubernetes     kubernetesAPI
	spec           *rollout.SpecState
	roles          roleProblems
	restoreProblem func() string
	systemPods     func() []member.Check
	joinPolicy     func() *member.DoorStatus
	system         seam.System
	etcd           seam.EtcdData
	origin         atomic.Pointer[string] // see SetOrigin
	link           linkHistory
}

// SetOrigin records a note on how this instance was created, which status shows until the node is
// Ready.
func (r *Reporter) SetOrigin(text string) { r.origin.Store(&text) }

// Status returns this server's status.
func (r *Reporter) Status(ctx context.Context) member.Status {
	health := r.health(ctx)
	status := r.Board.Read()
	status.Health = health
	status.Time = r.Now()
	status.Spec, _ = r.spec.Read()
	if found, err := r.network.Addresses(); err == nil {
		status.Network.ElasticIPs = found
	}
	status.Network = r.link.complete(status.Network, status.Time)
	if status.Waiting == "" && status.Phase == member.RollCall {
		status.Waiting = "the roll call"
	}
	var texts []string
	if origin := r.origin.Load(); origin != nil && status.Phase != member.Ready {
		texts = append(texts, *origin)
	}
	if err := r.Preparation.LastError.Load(); err != nil {
		texts = append(texts, (*err).Error())
	}
	if r.Connected.Load() {
		status.NodeCA, status.Door = r.kubernetes.NodeCA(), r.joinPolicy()
		texts = append(texts, r.Fence.Problems()...)
		texts = append(texts, r.roles.SurplusProblems()...)
		texts = append(texts, r.discoveryProblems()...)
		texts = append(texts, r.roles.EligibleProblems(status)...)
	}
	for _, text := range []string{r.Directory.Problem(), r.restoreProblem(), rollout.AgentProblem(status.Agent), r.spec.Problem()} {
		if text != "" {
			texts = append(texts, text)
		}
	}
	for _, text := range texts {
		if strings.Contains(status.Waiting, text) || strings.Contains(status.Problem, text) {
			continue // already reported
		}
		if status.Problem != "" {
			status.Problem += "\n"
		}
		status.Problem += text
		status.Reported.NodeUnreadable = false // no longer the only problem
	}
	return status
}

// StatusForAnybody returns the status for a caller that has only proved knowledge of the cluster
// secret. With a closed join policy, it is limited to what a server needs to join or to restore.
func (r *Reporter) StatusForAnybody(ctx context.Context) member.Status {
	if !r.Connected.Load() || !r.Fabric.Keys.State().Closed {
		return r.Status(ctx)
	}
	own := r.Board.Read()
	return member.Status{Member: own.Member, Since: own.Since, Time: r.Now(), Decree: own.Decree, Door: &member.DoorStatus{Keys: r.Fabric.Keys.State()}}
}

// health is computed on demand, so it costs an idle server nothing.
func (r *Reporter) health(ctx context.Context) *member.Health {
	if !r.Connected.Load() {
		return nil
	}
	h := &member.Health{Directory: r.Directory.Available.Load(), FullDisk: r.system.FullDisk()}
	if own := r.Board.Read(); own.Role == member.ControlPlane && r.HasNode() {
		ctx, cancel := context.WithTimeout(ctx, session.StatusTimeout/4) // respond before the caller times out
		defer cancel()
		h.Etcd = &r.etcd.Ask(ctx, own.Address)[0]
	}
	return h
}

// Settled reports whether this server knows that the cluster has formed, so that peer discovery may
// slow down.
func (r *Reporter) Settled() bool {
	return r.Board.Read().Decree.State == string(election.PhaseSealed)
}

// Alive backs systemd's watchdog. It blocks only if the agent is deadlocked: ordinary waits may take
// hours, and are shown in the status.
func (r *Reporter) Alive() error {
	r.Board.Read()
	if r.Connected.Load() {
		r.Fence.Decree()
	}
	return nil
}

// Servers returns the status of every known server, sorted by name: those that respond, those that are
// reachable but do not respond, and those that only the directory lists.
func (r *Reporter) Servers(ctx context.Context) []member.Status {
	all, _ := r.list(ctx, r.Status(ctx), r.QueryAll)
	return all
}

// list implements Servers. If the directory lists no members, it uses the member list on disk, and
// listed is false.
func (r *Reporter) list(ctx context.Context, own member.Status, query func(context.Context) []session.Reply) (out []member.Status, listed bool) {
	if out = []member.Status{own}; !r.Connected.Load() {
		return out, false
	}
	seen, failures := map[string]bool{own.Inst: true}, map[string]error{}
	replies := make(chan []session.Reply, 1)
	go func() { replies <- query(ctx) }()
	rows := r.ListMembers(ctx)
	if listed = len(rows) > 0; !listed {
		for _, m := range r.Fabric.Restore.Members() {
			if !m.Removed {
				rows = append(rows, member.Member{Inst: m.Inst, HW: m.HW, Name: m.Name, Address: m.Address, Role: m.Role})
			}
		}
	}
	for _, reply := range <-replies {
		failures[reply.Peer.Inst] = reply.Err
		if seen[reply.Peer.Inst] || reply.Err != nil && reply.Unreachable {
			continue
		}
		seen[reply.Peer.Inst] = true
		if reply.Err != nil {
			reply.Status = unresponsiveStatus(reply, rows)
		}
		out = append(out, reply.Status)
	}
	for _, row := range rows {
		if !seen[row.Inst] {
			out = append(out, r.unreachableStatus(row, own.Address))
		}
	}
	for i := range out {
		err := failures[out[i].Inst]
		out[i].AgentStopped, out[i].AgentSlow = errors.Is(err, syscall.ECONNREFUSED), errors.Is(err, errSlow)
	}
	explainLag(out)
	slices.SortFunc(out, func(x, y member.Status) int {
		return cmp.Or(cmp.Compare(x.Name, y.Name), cmp.Compare(x.Inst, y.Inst))
	})
	if own.Decree.State == string(election.PhaseSealed) && listed && !r.Joining() {
		reachable := r.Fabric.Gossip.Peers()
		out = append(out, missing(r.Cluster.Spec, out, reachable)...)
		out = append(out, membership.MissingControlPlanes(r.Cluster.Spec, rows, reachable)...)
	}
	return out, listed
}

func (r *Reporter) unreachableStatus(row member.Member, from netip.Addr) member.Status {
	text := "unreachable"
	if row.Phase != "" {
		text += "; last seen in phase " + string(row.Phase)
	}
	silent, _ := r.Absences.Silence(row.Inst, r.Now())
	return member.Status{Member: row, SilentSince: r.Now().Add(-silent), Problem: fmt.Sprintf("%s: check that the server is powered on and can reach %s", text, from)}
}

// missing returns a status entry for the expected servers that a formed cluster has never seen. Before
// the cluster forms, the wait for votes reports them. Such servers have no name yet, so the entry
// lists their addresses if discovery has them. Reachable servers with joining user-data do not count
// as expected servers.
func missing(spec cluster.Spec, known []member.Status, reachable []seam.Peer) []member.Status {
	hardware, at := map[string]bool{}, map[netip.Addr]bool{}
	for _, s := range known {
		joined := slices.ContainsFunc(reachable, func(p seam.Peer) bool { return p.Inst == s.Inst && p.Joining })
		if s.HW != "" && !joined {
			hardware[s.HW] = true
		}
		at[s.Address] = true
	}
	n := spec.Servers.Expect - len(hardware)
	if n <= 0 {
		return nil
	}
	text := fmt.Sprintf("%d of %d expected servers never responded or were removed; the cluster was formed without them, and they will join when they are powered on", n, spec.Servers.Expect)
	var silent []string
	for _, d := range spec.Discovery {
		for _, address := range d.Static {
			if !at[address] {
				silent, at[address] = append(silent, address.String()), true
			}
		}
	}
	if len(silent) > 0 {
		text += "; no server was found at these addresses in spec.discovery: " + strings.Join(silent, ", ")
	}
	return []member.Status{{Problem: text}}
}

// explainLag sets the reason why each responding server is not on the newest known spec revision.
func explainLag(servers []member.Status) {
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
		case servers[i].Phase == member.Ready || servers[i].NodeCA != "":
			s.Lag = fmt.Sprintf("the agent will save the revision and restart at its next poll (every %s)", rollout.WorkerPollInterval)
		default:
			s.Lag = "the revision will be applied once the server has joined the cluster"
		}
	}
}

func unresponsiveStatus(reply session.Reply, rows []member.Member) member.Status {
	status := member.Status{Member: member.Member{Inst: reply.Peer.Inst, HW: reply.Peer.HW, Address: reply.Peer.Address, Name: reply.Peer.Address.String()}}
	for _, row := range rows {
		if row.Inst == reply.Peer.Inst {
			status.Member = row
		}
	}
	status.SilentSince = reply.Sent
	status.Problem = "reachable, but its agent is not responding: " + reply.Err.Error()
	return status
}

// AgentAnswer returns the sha256 of the running agent, and whether this server is ready.
func (r *Reporter) AgentAnswer() (sha256 string, ready bool, err error) {
	st := r.Board.Read()
	if st.Agent.SHA256 == "" {
		return "", false, fmt.Errorf("the agent has not computed the sha256 of its binary yet: %w", agent.ErrNotReady)
	}
	return st.Agent.SHA256, st.Phase == member.Ready || r.AwaitsAgent.Load(), nil
}
