package membership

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
)

// JoinPolicy lets in those that have a way, where the cluster's spec closes the door, and gives
// members their keys.
type JoinPolicy struct {
	*session.Session
	tpm    seam.TPM
	knocks knocks

	reading sync.Mutex
	last    atomic.Pointer[doorView]
	waiting atomic.Pointer[string] // what a change of keys waits for
	ahead   atomic.Bool            // a member has later keys than this server
	agreed  atomic.Int64           // the agent CA that all control planes were seen to have
}

// doorView is what the directory said a moment ago. It is never changed.
type doorView struct {
	door.Cluster
	revision int64 // of the spec; -1: the directory has none, so it is this server's own
	closed   bool
	open     []member.Admission // when it was read
	read     time.Time
}

// MaxViewAge is how old a view may be. So those who knock cost the directory the same, however many
// they are; what must be exact is checked again when it is written.
const MaxViewAge = 2 * time.Second

func (v *doorView) keys(own member.KeyState) door.Keys {
	return door.Keys{Own: own, Known: v.Spec.Servers.Enrol.By == cluster.EnrolKnown, Revision: uint64(max(v.revision, 0))}
}

// view goes by the directory's spec: this server's own file may be older than the door.
func (s *JoinPolicy) view(ctx context.Context, age time.Duration) (*doorView, error) {
	db, err := s.Directory.Open()
	if err != nil {
		return nil, err
	}
	s.reading.Lock()
	defer s.reading.Unlock()
	v := doorView{revision: -1, Cluster: door.Cluster{Spec: s.Cluster.Spec, CA: s.Fence.Decree().Leader.CAHash}}
	if last := s.last.Load(); last != nil {
		if v = *last; time.Since(v.read) < age {
			return last, nil
		}
	}
	spec, err := db.Spec(ctx, v.revision)
	if err == nil && spec != nil && spec.Text != "" {
		// One of a later release keeps nobody from joining: the last that could be read holds.
		if c, unread := rollout.ParseSpec("the spec in the directory", spec.Text); unread == nil {
			v.Spec, v.revision = c.Spec, int64(spec.Revision)
		}
	}
	if err == nil {
		v.Records, err = db.Records(ctx)
	}
	keys := v.keys(s.Fabric.Keys.State())
	if v.closed = keys.Known || keys.Own.Closed && keys.Revision <= keys.Own.Revision; err == nil && v.closed {
		v.Admissions, err = db.Admissions(ctx)
	}
	if err != nil {
		return nil, err
	}
	if v.closed && v.Founded.IsZero() {
		asking, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		v.Founded, _ = s.Directory.Authority.Founded(asking) // who needs it is told that it is missing
	}
	v.read, v.Now = time.Now(), s.Now()
	v.open = v.Open()
	s.last.Store(&v)
	return &v, nil
}

// admit has a server's admission written, or says what it lacks. Without a closed door, and for a
// member, the verdict is empty.
func (s *JoinPolicy) admit(ctx context.Context, k door.Knock, age time.Duration) (door.Verdict, error) {
	if s.Fence.Decree().Phase != election.PhaseSealed {
		if s.Fabric.Keys.State().Closed {
			return door.Verdict{}, fmt.Errorf("this server has not heard yet that the cluster has formed: %w", agent.ErrNotReady)
		}
		return door.Verdict{}, nil
	}
	v, err := s.view(ctx, age)
	if err != nil || !v.closed {
		return door.Verdict{}, err
	}
	c := v.Cluster
	c.Now = s.Now()
	c.Absence = func(inst string) (time.Duration, bool) { return s.Absences.Silence(inst, c.Now) }
	verdict := c.Decide(k)
	if verdict.Write {
		if err := s.Directory.DB.Admit(ctx, verdict.Admission, k.Key, verdict.Limit); errors.Is(err, agent.ErrRefused) {
			verdict.Why = err.Error()
		} else if err != nil {
			return verdict, err
		} else {
			s.Log.Info("admitted", "by", verdict.Admission.By, "inst", k.Inst, "hw", k.HW, "address", k.From, "fingerprint", verdict.Admission.Fingerprint)
			_, _ = s.view(ctx, 0) // for the next one; an old view only makes it ask again
		}
	}
	if verdict.Why == "" {
		s.knocks.end(k.From)
		return verdict, nil
	}
	one := member.Knock{HW: k.HW, Address: k.From, Fingerprint: member.Fingerprint(k.Key), Why: verdict.Why}
	if k.Name != "" {
		one.Name = member.NameOf(k.Inst, k.Name)
	}
	if s.knocks.note(one, c.Now) {
		s.Log.Info("a server waits for approval", "name", one.Name, "hw", one.HW, "address", one.Address, "fingerprint", one.Fingerprint, "why", one.Why)
	}
	return verdict, fmt.Errorf("%w: %s; to admit it, run bootstrap approve %s on a control plane", agent.ErrUnapproved, one.Why, one.Fingerprint)
}

// enrol is the door for a certificate. A challenge is to be answered first.
func (s *JoinPolicy) enrol(ctx context.Context, from agent.Caller, key string, k agent.Knock) (challenge []byte, err error) {
	verdict, err := s.admit(ctx, door.Knock{
		Inst: from.Inst, HW: from.HW, Key: key, From: from.Address, Name: k.Name, Joining: k.Joining, Invitation: k.Invitation,
		TPM: k.TPM.Hash(), Proven: k.Answer != nil && s.tpm.Proves(k.TPM, key, k.Answer),
	}, MaxViewAge)
	if err != nil || !verdict.Challenge {
		return nil, err
	}
	return s.tpm.Challenge(k.TPM, key)
}

// claim is the door for a row: a certificate from before it closed is no way in.
func (s *JoinPolicy) claim(ctx context.Context, from agent.Caller, r agent.RoleRequest) (member.Admission, error) {
	if v := s.last.Load(); v != nil && v.closed && slices.ContainsFunc(v.Records, func(m member.Record) bool {
		return m.HW == member.UnknownHW && m.Name == r.Name && m.Address == from.Address
	}) {
		return member.Admission{Worker: true}, nil // a node whose record was lost with the directory
	}
	verdict, err := s.admit(ctx, door.Knock{Inst: from.Inst, HW: from.HW, Key: from.Key, From: from.Address, Name: r.Name, Joining: r.Joining}, session.MinRetryDelay)
	return verdict.Admission, err
}

// Keys gives a member the keys that it lacks. The certificate is not enough: whoever has the key
// of a CA that is being replaced can make one for any instance, but not with that instance's key.
func (s *JoinPolicy) Keys(ctx context.Context, from agent.Caller, r agent.KeysRequest) (reply agent.KeysReply, err error) {
	v, err := s.view(ctx, MaxViewAge)
	if err == nil && !slices.ContainsFunc(v.Records, func(m member.Record) bool { return m.Inst == from.Inst }) {
		v, err = s.view(ctx, 0) // it has just got its role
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
		return reply, fmt.Errorf("the directory has no member %s with this key; only members get keys: %w", from.Inst, agent.ErrRefused)
	}
	own := s.Fabric.Keys.State()
	if reply.Soon = v.keys(own).Due(); row.Role == member.Worker && digest(revoked) != r.Revoked {
		reply.Revoked = revoked
	}
	if v.closed && row.TPM == "" {
		if reply.WantsTPM = r.TPM == ""; !reply.WantsTPM {
			err = s.Directory.DB.RecordTPM(ctx, row.Inst, r.TPM)
		}
	}
	if own.Compare(r.Has) < 0 {
		s.ahead.Store(true)
	}
	// A worker never leaves a CA that it has taken, so it gets none that may be lost with one control plane.
	early := row.Role == member.Worker && own.Rotates && own.Step == member.KeysAccept && s.agreed.Load() < int64(own.CA)
	if err != nil || own.Compare(r.Has) <= 0 || early {
		return reply, err
	}
	keys, err := s.Fabric.Keys.Export(row.Role == member.ControlPlane)
	if err == nil {
		reply.Sealed, err = s.Fabric.Trust.Seal(r.PublicKey, keys)
	}
	return reply, err
}

// digest stands for a list of removed instances, which a restore may shorten.
func digest(revoked []member.Revoked) string {
	var insts []string
	for _, r := range revoked {
		insts = append(insts, r.Inst)
	}
	slices.Sort(insts)
	return fmt.Sprintf("%x", sha256.Sum256([]byte(strings.Join(insts, " "))))
}

// mostAdmissions are listed in a status, which every member may ask for.
const mostAdmissions = 64

// Status reads nothing: it is what was last seen.
func (s *JoinPolicy) Status() *member.DoorStatus {
	out := &member.DoorStatus{Keys: s.Fabric.Keys.State()}
	v := s.last.Load()
	if v == nil {
		return out
	}
	if out.By = cluster.EnrolSecret; v.closed {
		out.By, out.Knocks = cluster.EnrolKnown, s.knocks.list(s.Now())
		for _, a := range v.open {
			if len(out.Admissions) < mostAdmissions && (a.Until.IsZero() || s.Now().Before(a.Until)) {
				out.Admissions = append(out.Admissions, a)
			}
		}
		if end := v.Founded.Add(door.FoundingTime); v.FreePlaces() > 0 && s.Now().Before(end) {
			out.FoundingUntil = end
		}
	}
	if text := s.waiting.Load(); text != nil {
		out.Waiting = *text
	}
	return out
}

// ApproveKey weighs an operator's order to admit the server with a fingerprint, and carries it
// out with yes.
func (s *JoinPolicy) ApproveKey(ctx context.Context, yes bool, fingerprint string) ([]string, error) {
	if s.Board.Read().Role == member.Worker {
		return nil, ErrOnWorker
	}
	v, err := s.view(ctx, 0)
	switch {
	case err != nil:
		return nil, err
	case !v.closed:
		return nil, fmt.Errorf("%w: the door is open, and no server waits with a fingerprint; a surplus server is approved by its hardware ID", agent.ErrRefused)
	}
	if i := slices.IndexFunc(v.Records, func(m member.Record) bool { return member.Fingerprint(m.Key) == fingerprint }); i >= 0 {
		return []string{v.Records[i].Name + " has this fingerprint, and is a member already."}, nil
	}
	told := []string{fmt.Sprintf("No server with the fingerprint %s has knocked here within the last minute: check for a typing error. It is admitted when it does.", fingerprint)}
	for _, k := range s.knocks.list(s.Now()) {
		if k.Fingerprint == fingerprint {
			told = []string{fmt.Sprintf("The server at %s is admitted. It calls itself %q, hardware %s.", k.Address, k.Name, k.HW)}
		}
	}
	approval := member.Admission{Fingerprint: fingerprint, By: member.ByApproval, Until: s.Now().Add(door.AdmissionTime)}
	told = append(told, fmt.Sprintf("The approval expires at %s UTC, unless the server has joined by then.", approval.Until.UTC().Format(time.DateTime)),
		"If it may be a control plane and a place is free, it gets the keys of all CAs.",
		"DANGER: anyone with the user-data can knock under any name. Take the fingerprint from bootstrap status on the server that you mean.")
	if !yes {
		return told, nil
	}
	s.Log.Warn("an operator's act", "act", "approve", "fingerprint", fingerprint)
	if err := s.Directory.DB.Admit(ctx, approval, "", 0); err != nil {
		return told, err
	}
	_, _ = s.view(ctx, 0) // so that status lists it now, and not within a minute
	return told, nil
}

var ErrOnWorker = fmt.Errorf("%w: this server is a worker and has no directory: run the command on a control plane", agent.ErrRefused)

// PolicyChange says what a spec means that closes or opens the door, or why it cannot.
func PolicyChange(was, is cluster.Enrol, servers func() []member.Status) (refused string, next []string) {
	switch {
	case was.By == is.By:
		return "", nil
	case is.By != cluster.EnrolKnown:
		return "", []string{"DANGER: this opens the door: whoever has the user-data and reaches the private network can join."}
	}
	for _, s := range servers() {
		if s.Role == member.ControlPlane && !s.Time.IsZero() && (s.Door == nil || s.Agent.State == member.AgentTrial) {
			return fmt.Sprintf("the agent of %s is of an earlier release or on trial, and would go on admitting everybody: upgrade the agents first, and close the door afterwards", s.Name), nil
		}
		if s.Role == member.ControlPlane && s.Time.IsZero() {
			next = append(next, fmt.Sprintf("DANGER: %s does not answer. If it comes back with an agent of an earlier release, it admits everybody until that is upgraded.", s.Name))
		}
	}
	return "", append(next, "This closes the door. Members stay, also those that are off. New servers need an invitation or an approval: docs/joining.md.")
}
