package door

import (
	"fmt"
	"slices"

	"github.com/mustermetal/muster/pkg/member"
)

// Keys is what a control plane knows when it looks whether the members' keys change.
type Keys struct {
	Own      member.KeyState
	Known    bool   // the spec closes the door
	Revision uint64 // of that spec
	// Forming says that the first control plane may still have to be superseded, which takes
	// votes by the secret.
	Forming  bool
	Restored bool            // etcd was, once
	Others   []member.Status // all other members; one that does not answer has no time
	InSight  func(inst string) bool
}

// Due says that there is a step to do, now or soon.
func (k Keys) Due() bool {
	return k.Own.Step != member.KeysSettled || k.Known && !k.Own.Closed && k.Revision >= k.Own.Revision || !k.Known && k.Own.Closed && k.Revision > k.Own.Revision
}

// Next is the state to go to, which is Own where there is none; waits then says what is missing.
// Control planes that see the same decide the same, so they need no turn.
func (k Keys) Next() (next member.KeyState, waits string) {
	next = k.Own
	if serial, found := k.closedElsewhere(); found {
		return member.KeyState{CA: next.CA, Serial: serial, Closed: true, Revision: k.Revision, Step: member.KeysAccept}, ""
	}
	switch {
	case !k.Due():
	case next.Step == member.KeysSettled && k.Known && k.Forming:
		waits = "a second control plane to join, or until 24 hours after cluster creation"
	case next.Step == member.KeysSettled:
		next = member.KeyState{CA: next.CA, Serial: next.Serial + 1, Closed: k.Known, Revision: k.Revision, Step: member.KeysAccept}
	default:
		if waits = k.behind(); waits != "" {
			break
		}
		if next.Step = member.KeysSettled; k.Own.Step == member.KeysAccept {
			next.Step = member.KeysUse
		} else {
			next.Rotates = false
		}
	}
	return next, waits
}

// closedElsewhere finds that workers have closed a door of which no control plane knows: these
// were restored from an earlier snapshot. A worker's word never opens one.
func (k Keys) closedElsewhere() (serial uint64, found bool) {
	const plausible = 1000 // changes since that snapshot
	for _, s := range k.Others {
		if !k.Restored || s.Door == nil || s.Role != member.Worker || k.Own.Closed || k.Own.Step != member.KeysSettled {
			continue
		}
		if theirs := s.Door.Keys; theirs.Closed && theirs.CA == k.Own.CA && theirs.Serial > k.Own.Serial && theirs.Serial-k.Own.Serial < plausible {
			serial, found = max(serial, theirs.Serial), true
		}
	}
	return serial, found
}

// behind names a member that the next step would leave out. Servers that are off catch up by
// their certificates, and older agents stay in gossip as servers that knock do. Neither holds for
// a control plane without the new CA's key, or an older agent without its certificate.
func (k Keys) behind() string {
	for _, s := range k.Others {
		switch silent := s.Time.IsZero(); {
		case silent && k.Own.Rotates && s.Role == member.ControlPlane:
			return fmt.Sprintf("%s, which is not responding: power it on, or run bootstrap replace %[1]s", s.Name)
		case silent && k.InSight(s.Inst):
			return s.Name + ", which is reachable but not responding: see systemctl status muster on that server"
		case silent:
		case s.Door == nil && k.Own.Rotates:
			return s.Name + ", which runs an older agent: pin the new agent"
		case s.Door != nil && s.Door.Keys.Compare(k.Own) < 0:
			return s.Name + ", which polls for keys once a minute; if this persists, see journalctl -u muster on that server"
		}
	}
	return ""
}

// PlanesAgree says that all control planes have these keys, or later ones.
func (k Keys) PlanesAgree() bool {
	return !slices.ContainsFunc(k.Others, func(s member.Status) bool {
		return s.Role == member.ControlPlane && (s.Door == nil || s.Door.Keys.Compare(k.Own) < 0)
	})
}

// Rotate begins to replace the agent CA, or says why it cannot.
func (k Keys) Rotate() (next member.KeyState, refused string) {
	if k.Due() {
		return k.Own, "a member key change is already in progress; see bootstrap status"
	}
	i := slices.IndexFunc(k.Others, func(s member.Status) bool {
		older := !s.Time.IsZero() && (s.Door == nil || s.Agent.State == member.AgentTrial)
		return older || s.Role == member.ControlPlane && (s.Door == nil || s.Door.Keys != k.Own)
	})
	if i >= 0 {
		return k.Own, fmt.Sprintf("%s is not responding, has different keys, or runs an agent that is outdated or in its trial period; all control planes must take part in the rotation, and all agents must be up to date", k.Others[i].Name)
	}
	next = k.Own
	next.CA, next.Serial, next.Rotates, next.Step = next.CA+1, next.Serial+1, true, member.KeysAccept
	return next, ""
}
