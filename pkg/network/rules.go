package network

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/mustermetal/muster/pkg/internal/kernel"
	"github.com/mustermetal/muster/pkg/plan"
)

// RulePriority of our routing rules comes after the table of this server's own addresses
// (0, with Cilium 100), and before the main one. kube-proxy in ipvs mode has the addresses
// of Services in the first; in its other modes it has translated them by then.
const RulePriority = 201

// silentPriority comes before: a silent rule is for an address within the range of another.
const silentPriority = RulePriority - 1

// rule answers "unreachable" to what comes in by a link for a range of addresses, or drops
// it. Packets of this server's own processes come in by none: kube-proxy translates them
// only after they were routed once.
type rule struct {
	To     netip.Prefix
	Link   string // by name: the rule stays when the link is made anew
	Silent bool
}

// String is the rule as `ip rule` has it.
func (r rule) String() string {
	does := "unreachable"
	if r.Silent {
		does = "blackhole"
	}
	return fmt.Sprintf("to %s iif %s %s", r.To, r.Link, does)
}

// Reject has Run answer packets that no Service takes, or drop them, and no others. Before
// the first order the rules that are there stay.
func (r *Reconciler) Reject(strays []plan.Stray) {
	r.mu.Lock()
	same := r.strays != nil && slices.Equal(*r.strays, strays)
	r.strays = &strays
	r.mu.Unlock()
	if !same {
		r.nudge()
	}
}

// passRules lays the rules that are missing, and takes away ours that are not wanted.
func (r *Reconciler) passRules() error {
	if r.strays == nil {
		return nil
	}
	have, err := r.table.ListRules()
	if err != nil {
		return err
	}
	want, err := r.rulesFor(*r.strays)
	errs := []error{err}
	if err == nil { // else one that is right could go
		for _, h := range without(have, want) {
			if err := r.table.DeleteRule(h); err != nil {
				errs = append(errs, fmt.Errorf("removing the routing rule %s: %w", h, err))
				continue
			}
			r.log.Info("routing rule removed", "rule", h)
		}
	}
	for _, w := range without(want, have) {
		if err := r.table.AddRule(w); err != nil {
			errs = append(errs, fmt.Errorf("adding the routing rule %s: %w", w, err))
			continue
		}
		r.log.Info("routing rule added", "rule", w)
	}
	return errors.Join(errs...)
}

// rulesFor finds the links of the strays.
func (r *Reconciler) rulesFor(strays []plan.Stray) ([]rule, error) {
	var out []rule
	onLink, err := r.linkRules(strays)
	errs := []error{err}
	links := map[netip.Addr]string{} // "" where there is none
	seen := map[rule]bool{}
	for _, one := range onLink {
		if !seen[one] {
			out, seen[one] = append(out, one), true
		}
	}
	for _, s := range strays {
		link, asked := links[s.On]
		if !asked && s.On.IsValid() {
			var err error
			if link, err = r.table.LinkOf(s.On); err != nil {
				errs = append(errs, fmt.Errorf("routing rule for %s: %w", s.To, err))
			}
			links[s.On] = link
		}
		if one := (rule{s.To, link, s.Silent}); link != "" && !seen[one] {
			out, seen[one] = append(out, one), true
		}
	}
	return out, errors.Join(errs...)
}

// lookAtRules returns the writes that a pass would make.
func (r *Reconciler) lookAtRules() ([]Change, error) {
	if r.strays == nil {
		return nil, nil
	}
	have, err := r.table.ListRules()
	if err != nil {
		return nil, err
	}
	want, blocked := r.rulesFor(*r.strays)
	if blocked != nil {
		return []Change{{Do: Blocked, Rule: blocked.Error()}}, nil
	}
	var out []Change
	for _, h := range without(have, want) {
		out = append(out, Change{Do: Remove, Rule: h.String()})
	}
	for _, w := range without(want, have) {
		out = append(out, Change{Do: Add, Rule: w.String()})
	}
	return out, nil
}

func without(list, others []rule) []rule {
	drop := map[rule]bool{}
	for _, r := range others {
		drop[r] = true
	}
	return slices.DeleteFunc(slices.Clone(list), func(r rule) bool { return drop[r] })
}

// ListRules returns ours, known by their protocol.
func (kernelTable) ListRules() ([]rule, error) {
	var out []rule
	for _, family := range []int{netlink.FAMILY_V4, netlink.FAMILY_V6} {
		list, err := kernel.Dump("routing rules", func() ([]netlink.Rule, error) { return netlink.RuleList(family) })
		if errors.Is(err, unix.EAFNOSUPPORT) || errors.Is(err, unix.EOPNOTSUPP) {
			continue // a kernel without IPv6, or without rules
		}
		if err != nil {
			return nil, err
		}
		for _, r := range list {
			if to, ok := prefixOf(r.Dst); ok && r.Protocol == RouteProtocol {
				out = append(out, rule{to, r.IifName, r.Priority == silentPriority}) // the library leaves out the type
			}
		}
	}
	return out, nil
}

func (kernelTable) AddRule(r rule) error {
	if err := netlink.RuleAdd(netlinkRule(r)); err != nil && !errors.Is(err, unix.EEXIST) {
		return err
	}
	return nil
}

func (kernelTable) DeleteRule(r rule) error {
	if err := netlink.RuleDel(netlinkRule(r)); err != nil && !errors.Is(err, unix.ENOENT) {
		return err
	}
	return nil
}

func netlinkRule(r rule) *netlink.Rule {
	out := netlink.NewRule()
	out.Priority, out.Protocol, out.Type = RulePriority, RouteProtocol, unix.RTN_UNREACHABLE
	if r.Silent {
		out.Priority, out.Type = silentPriority, unix.RTN_BLACKHOLE
	}
	out.Dst, out.IifName = ipNet(r.To), r.Link
	return out
}

func (t kernelTable) LinkOf(a netip.Addr) (string, error) {
	index, _, err := t.Egress(a, a)
	if err != nil {
		return "", err
	}
	link, err := net.InterfaceByIndex(index)
	if err != nil {
		return "", fmt.Errorf("interface %d of %s: %w", index, a, err)
	}
	return link.Name, nil
}
