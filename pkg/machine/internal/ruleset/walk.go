package ruleset

import (
	"context"
	"net/netip"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// Verdict codes: the kernel's NF_DROP and NF_ACCEPT, and statements that also end a rule.
const (
	drop = iota
	accept
	reject
	queue
	translate
)

// maxSteps limits the rules that one packet is compared with.
const maxSteps = 200_000

// Action is what a rule does to a packet.
type Action string

// Actions.
const (
	Drop      Action = "drop"
	Reject    Action = "reject"
	Queue     Action = "queue" // to a program, and dropped if none is listening
	NoTrack   Action = "notrack"
	Translate Action = "translate"
)

// Match is a rule, or a base chain's policy, that acts on a packet.
type Match struct {
	Table    Table
	Base     string // the base chain through which the packet came
	Chain    string
	Position int    // in the chain, from 1; 0 for the policy
	Handle   uint64 // 0 in iptables-legacy
	Comment  string
	Action   Action
	CatchAll bool // the policy, or a rule that tests only interfaces, protocols and connection state
	Certain  bool
	Random   bool // uncertain because of a probability or a rate limit
}

// Kubernetes reports whether the chain belongs to muster, kube-proxy or the pod network.
func (m Match) Kubernetes() bool { return managed(chainID{m.Table, m.Chain}) }

// Calico reports whether the chain belongs to Calico, which enforces NetworkPolicies with it.
func (m Match) Calico() bool { return prefix(m.Table.Name, "calico") || prefix(m.Chain, "cali-") }

func managed(c chainID) bool {
	return c.table.Name == "muster" || prefix(c.table.Name, "kube-", "calico", "flannel-", "cilium") || prefix(c.name, "KUBE-", "cali-", "FLANNEL-", "CILIUM_")
}

func prefix(s string, prefixes ...string) bool {
	return slices.ContainsFunc(prefixes, func(p string) bool { return strings.HasPrefix(s, p) })
}

// evaluation is the state of one packet on its way through the hooks.
type evaluation struct {
	*Ruleset
	packet    Packet // as the current chain sees it
	hop       Hop
	base      baseChain
	mark      bits
	untracked bool
	backend   int // chooses between the backends of a Service
	steps     int
	matches   []Match
	to        netip.AddrPort // after DNAT
	// The certainty that the current base chain has not accepted the packet yet.
	undecided certainty
	// The state of the current rule.
	registers bits
	applies   certainty
	verdict   verdict
}

type certainty struct{ doubt, random bool }

func (c certainty) and(d certainty) certainty {
	return certainty{c.doubt || d.doubt, c.random || d.random}
}

type verdict struct {
	set, notrack bool
	code         int32
	chain        string
}

func (r *Ruleset) start(p Packet) *evaluation {
	r.Expect(p.From.Addr(), p.To.Addr(), p.Service.Addr())
	return &evaluation{Ruleset: r, mark: exactly(0, 0, 0, 0), registers: unknown(80)}
}

// Filter returns the rules that may stop a packet, in the order in which it meets them, up to the
// first that certainly does. For a translated connection, that includes rules that disable tracking.
func (r *Ruleset) Filter(ctx context.Context, p Packet, hops []Hop) []Match {
	e := r.start(p)
	for _, hop := range hops {
		if e.pass(ctx, p, hop, false) {
			break
		}
	}
	return e.matches
}

// Destination returns the DNAT rule for a connection's first packet, and the new destination if that
// is known. Different values of backend select different backends. found is no proof of absence
// unless complete is set.
func (r *Ruleset) Destination(ctx context.Context, p Packet, hop Hop, backend int) (to netip.AddrPort, m Match, found, complete bool) {
	e := r.start(p)
	e.backend = backend
	e.pass(ctx, p, hop, true)
	if i := slices.IndexFunc(e.matches, func(m Match) bool { return m.Action == Translate }); i >= 0 {
		return e.to, e.matches[i], true, true
	}
	return to, m, false, e.steps < maxSteps && ctx.Err() == nil && !slices.Contains(r.Unread, Table{p.family(), "nat", true})
}

// pass runs the NAT or filter chains of a hook, and reports whether the packet's way ends there.
func (e *evaluation) pass(ctx context.Context, p Packet, hop Hop, nat bool) bool {
	for _, b := range e.bases {
		if b.nat != nat || !b.sees(p, hop) {
			continue
		}
		e.packet, e.hop, e.base, e.undecided = p.seenAt(hop, b.priority), hop, b, certainty{}
		end := e.walk(ctx, b.chainID, certainty{}, 0)
		if end == returned && b.drops {
			e.record(b.chainID, rule{}, Drop, e.undecided)
			if !e.undecided.doubt {
				return true
			}
		}
		if end == stopped {
			return true
		}
	}
	return false
}

func (b baseChain) sees(p Packet, h Hop) bool {
	family := b.table.Family
	switch {
	case b.hook != h.Hook || h.Bridge != (family == unix.NFPROTO_BRIDGE):
		return false
	case h.Hook == Ingress:
		return slices.Contains(b.devices, h.In.Name)
	case h.Hook == Egress:
		return slices.Contains(b.devices, h.Out.Name)
	}
	return h.Bridge || family == unix.NFPROTO_INET || family == p.family()
}

// ending is how a packet leaves a chain.
type ending int

const (
	returned ending = iota
	accepted
	stopped
)

// walk evaluates a chain that the packet reaches with the given certainty. If that is in doubt, the
// chain's verdicts only cast doubt on what follows, and the caller continues.
func (e *evaluation) walk(ctx context.Context, id chainID, reached certainty, depth int) ending {
	c := e.chain(ctx, id)
	if c.err != nil || depth > 32 {
		e.steps = maxSteps
	}
	// The chains of Kubernetes' components depend on state that cannot be read here, such as IP sets.
	// They are assumed to admit the cluster's traffic unless they certainly do not.
	trusted := managed(id)
	for _, r := range c.rules {
		if e.steps++; e.steps >= maxSteps {
			break
		}
		if !e.evaluate(ctx, id.table, r, reached) {
			continue
		}
		if ctx.Err() != nil { // set lookups now fail, which must not look like "may drop"
			e.steps = maxSteps
			break
		}
		v, applies := e.verdict, e.applies
		if v.notrack && !applies.doubt {
			e.untracked = true
			if e.packet.Service.IsValid() {
				e.record(id, r, NoTrack, e.undecided)
			}
		}
		if !v.set {
			continue
		}
		switch v.code {
		case drop, reject, queue:
			all := applies.and(e.undecided)
			all.doubt = all.doubt || v.code == queue
			if !all.doubt || !trusted && !r.neverHit {
				e.record(id, r, map[int32]Action{drop: Drop, reject: Reject, queue: Queue}[v.code], all)
			}
			if !all.doubt {
				return stopped
			} else if !applies.doubt {
				return accepted // nothing after this rule is reached
			}
		case translate:
			e.record(id, r, Translate, applies.and(e.undecided))
			return stopped
		case accept:
			if !applies.doubt || trusted && !e.base.nat {
				return accepted
			}
			e.undecided = e.undecided.and(applies)
		case unix.NFT_JUMP, unix.NFT_GOTO:
			if end := e.walk(ctx, chainID{id.table, v.chain}, applies, depth+1); end != returned {
				return end
			}
			if v.code == unix.NFT_JUMP {
				continue
			}
			fallthrough
		case unix.NFT_RETURN:
			if !applies.doubt {
				return returned
			}
			reached = reached.and(applies)
		}
	}
	if e.steps >= maxSteps {
		return accepted // no verdict is better than a wrong one
	}
	return returned
}

func (e *evaluation) record(id chainID, r rule, action Action, c certainty) {
	e.matches = append(e.matches, Match{
		Table: id.table, Base: e.base.name, Chain: id.name, Position: r.position, Handle: r.handle, Comment: r.comment,
		Action: action, CatchAll: !slices.ContainsFunc(r.expressions, id.table.selects), Certain: !c.doubt, Random: c.random,
	})
}

// selects reports whether an expression singles out some traffic. A firewall's default rule may still
// log, or be limited to an interface, a protocol or new connections.
func (t Table) selects(x expression) bool {
	switch d := x.data; x.name {
	case "cmp", "bitwise", "lookup", "log", "immediate", "reject", "queue", "notrack", "target":
		return false
	case "entry":
		n := ipv4Entry.address
		if t.Family == unix.NFPROTO_IPV6 {
			n = ipv6Entry.address
		}
		return slices.Max(x.info[2*n:4*n]) != 0 // the address masks
	case "match":
		return x.extension != "conntrack" && x.extension != "state"
	case "ct":
		return d.number(unix.NFTA_CT_KEY) != unix.NFT_CT_STATE
	case "meta":
		return !slices.Contains([]uint64{
			unix.NFT_META_IIF, unix.NFT_META_OIF, unix.NFT_META_IIFNAME, unix.NFT_META_OIFNAME,
			unix.NFT_META_PROTOCOL, unix.NFT_META_NFPROTO, unix.NFT_META_L4PROTO,
		}, d.number(unix.NFTA_META_KEY))
	case "payload":
		const ipv4Protocol, ipv6NextHeader = 9, 6
		at := d.number(unix.NFTA_PAYLOAD_OFFSET)
		return d.number(unix.NFTA_PAYLOAD_BASE) != unix.NFT_PAYLOAD_NETWORK_HEADER || d.number(unix.NFTA_PAYLOAD_LEN) != 1 || at != ipv4Protocol && at != ipv6NextHeader
	}
	return true
}

// evaluate runs a rule's expressions, and reports whether the rule may apply.
func (e *evaluation) evaluate(ctx context.Context, table Table, r rule, reached certainty) bool {
	e.applies, e.verdict = reached, verdict{}
	clear(e.registers.known)
	for _, x := range r.expressions {
		switch e.expression(ctx, table, x) {
		case no:
			return false
		case maybe:
			e.applies.doubt = true
		}
	}
	return true
}

// setMark changes the packet's mark. If the rule may not apply, the bits that change become unknown.
func (e *evaluation) setMark(to bits) {
	for i := range e.mark.value {
		known := to.known[i]
		if e.applies.doubt {
			known &= e.mark.known[i] &^ (e.mark.value[i] ^ to.value[i])
		}
		e.mark.value[i], e.mark.known[i] = to.value[i], known
	}
}
