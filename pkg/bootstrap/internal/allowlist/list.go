package allowlist

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/name"
	"github.com/mustermetal/muster/pkg/plan"
)

// version is one state of the list. It is never modified.
type version struct {
	list   agent.Allowlist
	digest string // depends only on the content, so all control planes agree on it
}

func versionOf(list agent.Allowlist) version {
	var text []byte
	for _, inst := range slices.Sorted(maps.Keys(list)) {
		text = fmt.Appendln(text, inst, list[inst].ControlPlane, list[inst].Addresses)
	}
	sum := sha256.Sum256(text)
	return version{list, hex.EncodeToString(sum[:16])}
}

func same(a, b agent.Allowed) bool {
	return a.ControlPlane == b.ControlPlane && slices.Equal(a.Addresses, b.Addresses)
}

// change records the instances in which the version with this digest differs from the next.
type change struct {
	digest    string
	instances []string
}

func changeBetween(was, is version) change {
	c := change{digest: was.digest}
	for inst, entry := range is.list {
		if !same(entry, was.list[inst]) {
			c.instances = append(c.instances, inst)
		}
	}
	for inst := range was.list {
		if _, ok := is.list[inst]; !ok {
			c.instances = append(c.instances, inst)
		}
	}
	return c
}

// replyFor returns what a server with the known version lacks. Sending only the difference keeps the
// traffic for one change linear in the number of servers.
func replyFor(known string, current version, history []change) agent.AllowlistReply {
	reply := agent.AllowlistReply{Digest: current.digest}
	if known == current.digest {
		return reply
	}
	since := slices.IndexFunc(history, func(c change) bool { return c.digest == known })
	if since < 0 {
		reply.Full, reply.Changed = true, current.list
		return reply
	}
	reply.Changed = agent.Allowlist{}
	for _, c := range history[since:] {
		for _, inst := range c.instances {
			if entry, ok := current.list[inst]; ok {
				reply.Changed[inst] = entry
			} else {
				reply.Removed = append(reply.Removed, inst)
			}
		}
	}
	return reply
}

// apply returns the version that results from a control plane's reply.
func (v version) apply(reply agent.AllowlistReply) (version, error) {
	if reply.Digest == v.digest {
		return v, nil
	}
	list := agent.Allowlist{}
	if !reply.Full {
		maps.Copy(list, v.list)
	}
	for inst, entry := range reply.Changed {
		if err := errors.Join(name.CheckInstance(inst), checkAddresses(entry.Addresses)); err != nil {
			return v, fmt.Errorf("invalid list of members: %w", err)
		}
		list[inst] = entry
	}
	for _, inst := range reply.Removed {
		delete(list, inst)
	}
	next := versionOf(list)
	if next.digest != reply.Digest {
		return v, errors.New("the list of members does not match its digest")
	}
	return next, nil
}

func checkAddresses(addresses []netip.Addr) error {
	if len(addresses) == 0 || len(addresses) > plan.MaxSourceAddresses {
		return fmt.Errorf("a member has %d addresses, expected 1 to %d", len(addresses), plan.MaxSourceAddresses)
	}
	for _, a := range addresses {
		if !isServerAddress(a) {
			return fmt.Errorf("%.50q is not a valid server address", a)
		}
	}
	return nil
}

func isServerAddress(a netip.Addr) bool { return a.IsGlobalUnicast() && !a.Is4In6() && a.Zone() == "" }

// absenceGrace is how long a member stays listed when the directory has neither its row nor a record
// of its removal. A rebuilt or restored directory may lack a member until it has registered again.
const absenceGrace = 10 * time.Minute

// derive returns the list for the directory's records. The directory has only node addresses, so a
// member's other addresses come from its last report, or else from the previous list. absent tracks
// since when the directory has lacked each listed member, and is updated.
func derive(previous, reported agent.Allowlist, records []member.Record, absent map[string]time.Time, now time.Time) agent.Allowlist {
	known := agent.Allowlist{}
	maps.Copy(known, previous)
	maps.Copy(known, reported)
	list := agent.Allowlist{}
	for _, r := range records {
		if !r.Removed && isServerAddress(r.Address) {
			others := slices.DeleteFunc(slices.Clone(known[r.Inst].Addresses), func(a netip.Addr) bool { return a == r.Address })
			others = others[:min(len(others), plan.MaxSourceAddresses-1)]
			list[r.Inst] = agent.Allowed{ControlPlane: r.Role == member.ControlPlane, Addresses: slices.Insert(others, 0, r.Address)}
		}
		delete(known, r.Inst)
	}
	maps.DeleteFunc(absent, func(inst string, _ time.Time) bool { return known[inst].Addresses == nil })
	for inst, entry := range known {
		if absent[inst].IsZero() {
			absent[inst] = now
		}
		if now.Sub(absent[inst]) < absenceGrace {
			list[inst] = entry
		}
	}
	return list
}
