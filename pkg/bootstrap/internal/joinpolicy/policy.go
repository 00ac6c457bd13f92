package joinpolicy

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/rollout"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/seam"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/door"
	"github.com/mustermetal/muster/pkg/election"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/metrics"
)

// Policy decides which servers may join when the spec closes the join policy, and distributes keys
// to members.
type Policy struct {
	*session.Session
	tpm      seam.TPM
	requests joinRequests

	viewMu  sync.Mutex
	last    atomic.Pointer[policyView]
	waiting atomic.Pointer[string] // what a key change is waiting for
	ahead   atomic.Bool            // a member has newer keys than this server
	agreed  atomic.Int64           // the agent CA that all control planes are known to have
}

// policyView is an immutable snapshot of the directory's contents.
type policyView struct {
	door.Cluster
	revision int64 // of the spec; -1 if the directory has none and this server's own is used
	closed   bool
	open     []member.Admission // unused admissions at the time of the read
	read     time.Time
}

// MaxViewAge is how long a policyView is cached. The cache makes the load on the directory independent
// of the number of join requests. Conditions that must be exact are checked again on write.
const MaxViewAge = 2 * time.Second

func (v *policyView) keys(own member.KeyState) door.Keys {
	return door.Keys{Own: own, Known: v.Spec.Servers.Enrol.By == cluster.EnrolKnown, Revision: uint64(max(v.revision, 0))}
}

// view returns a snapshot that is no older than age. It uses the spec in the directory, because this
// server's cluster file may predate the current join policy.
func (p *Policy) view(ctx context.Context, age time.Duration) (*policyView, error) {
	db, err := p.Directory.Open()
	if err != nil {
		return nil, err
	}
	p.viewMu.Lock()
	defer p.viewMu.Unlock()
	v := policyView{revision: -1, Cluster: door.Cluster{Spec: p.Cluster.Spec, CA: p.Fence.Decree().Leader.CAHash}}
	if last := p.last.Load(); last != nil {
		if v = *last; time.Since(v.read) < age {
			return last, nil
		}
	}
	spec, err := db.Spec(ctx, v.revision)
	if err == nil && spec != nil && spec.Text != "" {
		// A spec from a newer release must not block joins, so keep the last one that could be parsed.
		if c, parseErr := rollout.ParseSpec("the spec in the directory", spec.Text); parseErr == nil {
			v.Spec, v.revision = c.Spec, int64(spec.Revision)
		}
	}
	if err == nil {
		v.Records, err = db.Records(ctx)
	}
	keys := v.keys(p.Fabric.Keys.State())
	if v.closed = keys.Known || keys.Own.Closed && keys.Revision <= keys.Own.Revision; err == nil && v.closed {
		v.Admissions, err = db.Admissions(ctx)
	}
	if err != nil {
		return nil, err
	}
	if v.closed && v.Founded.IsZero() {
		queryCtx, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		v.Founded, _ = p.Directory.Authority.Founded(queryCtx) // requests that need this time are told that it is unknown
	}
	v.read, v.Now = time.Now(), p.Now()
	v.open = v.Open()
	p.last.Store(&v)
	return &v, nil
}

// IsClosed reports whether the join policy is known to be closed.
func (p *Policy) IsClosed(ctx context.Context) bool {
	v, err := p.view(ctx, MaxViewAge)
	return err == nil && v.closed
}

// admit records a server's admission, or returns the reason why it is not admitted. The verdict is
// empty if the join policy is open or the server is already a member.
func (p *Policy) admit(ctx context.Context, k door.Knock, age time.Duration) (door.Verdict, error) {
	if p.Fence.Decree().Phase != election.PhaseSealed {
		if p.Fabric.Keys.State().Closed {
			return door.Verdict{}, fmt.Errorf("this server has no record yet that the cluster has formed: %w", agent.ErrNotReady)
		}
		return door.Verdict{}, nil
	}
	v, err := p.view(ctx, age)
	if err != nil || !v.closed {
		return door.Verdict{}, err
	}
	c := v.Cluster
	c.Now = p.Now()
	c.Absence = func(inst string) (time.Duration, bool) { return p.Absences.Silence(inst, c.Now) }
	verdict := c.Decide(k)
	if verdict.Write {
		if err := p.Directory.DB.Admit(ctx, verdict.Admission, k.Key, verdict.Limit); errors.Is(err, agent.ErrRefused) {
			verdict.Why = err.Error()
		} else if err != nil {
			return verdict, err
		} else {
			p.Log.Info("admitted", "by", verdict.Admission.By, "inst", k.Inst, "hw", k.HW, "address", k.From, "fingerprint", verdict.Admission.Fingerprint)
			_, _ = p.view(ctx, 0) // refresh for the next request; a stale view only causes a retry
		}
	}
	if verdict.Why == "" {
		p.requests.remove(k.From)
		return verdict, nil
	}
	request := member.Knock{HW: k.HW, Address: k.From, Fingerprint: member.Fingerprint(k.Key), Why: verdict.Why}
	if k.Name != "" {
		request.Name = member.NameOf(k.Inst, k.Name)
	}
	if p.requests.record(request, c.Now) {
		p.Log.Info("join request is waiting for approval", "name", request.Name, "hw", request.HW, "address", request.Address, "fingerprint", request.Fingerprint, "why", request.Why, "event", metrics.JoinRequested)
	}
	return verdict, fmt.Errorf("%w: %s; to admit the server, run bootstrap approve %s on a control plane", agent.ErrUnapproved, request.Why, request.Fingerprint)
}

// Enrol applies the join policy to a certificate request. If it returns a challenge, the caller must
// answer it first.
func (p *Policy) Enrol(ctx context.Context, from agent.Caller, key string, k agent.Knock) (challenge []byte, err error) {
	verdict, err := p.admit(ctx, door.Knock{
		Inst: from.Inst, HW: from.HW, Key: key, From: from.Address, Name: k.Name, Joining: k.Joining, Invitation: k.Invitation,
		TPM: k.TPM.Hash(), Proven: k.Answer != nil && p.tpm.Proves(k.TPM, key, k.Answer),
	}, MaxViewAge)
	if err != nil || !verdict.Challenge {
		return nil, err
	}
	return p.tpm.Challenge(k.TPM, key)
}

// Claim applies the join policy to a role claim. A certificate that was issued while the policy was
// still open is not sufficient.
func (p *Policy) Claim(ctx context.Context, from agent.Caller, r agent.RoleRequest) (member.Admission, error) {
	if v := p.last.Load(); v != nil && v.closed && slices.ContainsFunc(v.Records, func(m member.Record) bool {
		return m.HW == member.UnknownHW && m.Name == r.Name && m.Address == from.Address
	}) {
		return member.Admission{Worker: true}, nil // a node whose record was lost with the directory
	}
	verdict, err := p.admit(ctx, door.Knock{Inst: from.Inst, HW: from.HW, Key: from.Key, From: from.Address, Name: r.Name, Joining: r.Joining}, session.MinRetryDelay)
	return verdict.Admission, err
}

// Keys returns the keys that a member is missing. A valid certificate is not sufficient: anyone with
// the key of a CA that is being rotated out can issue one for any instance, but does not have that
// instance's private key.
func (p *Policy) Keys(ctx context.Context, from agent.Caller, r agent.KeysRequest) (reply agent.KeysReply, err error) {
	v, err := p.view(ctx, MaxViewAge)
	if err == nil && !slices.ContainsFunc(v.Records, func(m member.Record) bool { return m.Inst == from.Inst }) {
		v, err = p.view(ctx, 0) // the caller may have only just received its role
	}
	if err != nil {
		return reply, err
	}
	var row member.Record
	var revoked []member.Revoked
	for _, m := range v.Records {
		if m.Removed {
			revoked = append(revoked, member.Revoked{Inst: m.Inst, HW: m.HW, Name: m.Name, Address: m.Address, First: m.First})
		} else if m.Inst == from.Inst && m.Key == from.Key {
			row = m
		}
	}
	if row.Inst == "" {
		return reply, fmt.Errorf("instance %s is not listed in the directory with the key that it presented; keys are only sent to members: %w", from.Inst, agent.ErrRefused)
	}
	own := p.Fabric.Keys.State()
	if reply.Soon = v.keys(own).Due(); row.Role == member.Worker && digest(revoked) != r.Revoked {
		reply.Revoked = revoked
	}
	if v.closed && row.TPM == "" {
		if reply.WantsTPM = r.TPM == ""; !reply.WantsTPM {
			err = p.Directory.DB.RecordTPM(ctx, row.Inst, r.TPM)
		}
	}
	if own.Compare(r.Has) < 0 {
		p.ahead.Store(true)
	}
	// A worker never reverts to an older CA, so withhold a new CA while it could still be lost with a
	// single control plane.
	early := row.Role == member.Worker && own.Rotates && own.Step == member.KeysAccept && p.agreed.Load() < int64(own.CA)
	if err != nil || own.Compare(r.Has) <= 0 || early {
		return reply, err
	}
	keys, err := p.Fabric.Keys.Export(row.Role == member.ControlPlane)
	if err == nil {
		reply.Sealed, err = p.Fabric.Trust.Seal(r.PublicKey, keys)
	}
	return reply, err
}

// digest identifies a list of removed instances by its content, because a restore may shorten the
// list.
func digest(revoked []member.Revoked) string {
	var insts []string
	for _, r := range revoked {
		insts = append(insts, r.Inst)
	}
	slices.Sort(insts)
	return fmt.Sprintf("%x", sha256.Sum256([]byte(strings.Join(insts, " "))))
}

// maxListedAdmissions limits the size of the status, which every member can request.
const maxListedAdmissions = 64

// Status returns the last known state of the join policy, without reading the directory.
func (p *Policy) Status() *member.DoorStatus {
	out := &member.DoorStatus{Keys: p.Fabric.Keys.State()}
	v := p.last.Load()
	if v == nil {
		return out
	}
	if out.By = cluster.EnrolSecret; v.closed {
		out.By, out.Knocks = cluster.EnrolKnown, p.requests.list(p.Now())
		for _, a := range v.open {
			if len(out.Admissions) < maxListedAdmissions && (a.Until.IsZero() || p.Now().Before(a.Until)) {
				out.Admissions = append(out.Admissions, a)
			}
		}
		if end := v.Founded.Add(door.FoundingTime); v.FreePlaces() > 0 && p.Now().Before(end) {
			out.FoundingUntil = end
		}
	}
	if text := p.waiting.Load(); text != nil {
		out.Waiting = *text
	}
	return out
}

// ApproveKey describes the approval of the server with this fingerprint, and records it if yes is set.
func (p *Policy) ApproveKey(ctx context.Context, yes bool, fingerprint string) ([]string, error) {
	if p.Board.Read().Role == member.Worker {
		return nil, ErrOnWorker
	}
	v, err := p.view(ctx, 0)
	switch {
	case err != nil:
		return nil, err
	case !v.closed:
		return nil, fmt.Errorf("%w: cannot approve a fingerprint while the join policy is open; approve a surplus server by its hardware ID", agent.ErrRefused)
	}
	if i := slices.IndexFunc(v.Records, func(m member.Record) bool { return member.Fingerprint(m.Key) == fingerprint }); i >= 0 {
		return []string{v.Records[i].Name + " has this fingerprint and is already a member."}, nil
	}
	lines := []string{fmt.Sprintf("This control plane has received no join request with fingerprint %s in the last minute; check for a typo. The server will be admitted when it asks to join.", fingerprint)}
	for _, k := range p.requests.list(p.Now()) {
		if k.Fingerprint == fingerprint {
			lines = []string{fmt.Sprintf("The server at %s will be admitted. It reports the name %q and hardware ID %s.", k.Address, k.Name, k.HW)}
		}
	}
	approval := member.Admission{Fingerprint: fingerprint, By: member.ByApproval, Until: p.Now().Add(door.AdmissionTime)}
	lines = append(lines, fmt.Sprintf("The approval expires at %s UTC, unless the server has joined by then.", approval.Until.UTC().Format(time.DateTime)),
		"If the server is eligible and the cluster needs another control plane, it will receive all CA keys.",
		"DANGER: anyone with the user-data can send a join request under any name. Copy the fingerprint from bootstrap status on the server that you want to admit.")
	if !yes {
		return lines, nil
	}
	p.Log.Warn("operator command", "act", "approve", "fingerprint", fingerprint)
	if err := p.Directory.DB.Admit(ctx, approval, "", 0); err != nil {
		return lines, err
	}
	_, _ = p.view(ctx, 0) // refresh so that status lists the approval immediately
	return lines, nil
}

// ErrOnWorker is returned when a command that needs the directory is run on a worker.
var ErrOnWorker = fmt.Errorf("%w: this server is a worker and has no directory: run the command on a control plane", agent.ErrRefused)

// Change describes the effect of opening or closing the join policy, or returns the reason why
// the change is refused.
func Change(was, is cluster.Enrol, servers func() []member.Status) (refused string, next []string) {
	switch {
	case was.By == is.By:
		return "", nil
	case is.By != cluster.EnrolKnown:
		return "", []string{"DANGER: this opens the join policy: anyone with the user-data and access to the private network can join."}
	}
	for _, s := range servers() {
		if s.Role == member.ControlPlane && !s.Time.IsZero() && (s.Door == nil || s.Agent.State == member.AgentTrial) {
			return fmt.Sprintf("the agent on %s is too old or still in its trial period, and could keep admitting any server; upgrade the agents before closing the join policy", s.Name), nil
		}
		if s.Role == member.ControlPlane && s.Time.IsZero() {
			next = append(next, fmt.Sprintf("DANGER: %s is unreachable. If it comes back online with an older agent, it will admit any server until the agent is upgraded.", s.Name))
		}
	}
	return "", append(next, "This closes the join policy. Existing members are not affected, even if they are powered off. New servers need an invitation or an approval; see docs/joining.md.")
}
