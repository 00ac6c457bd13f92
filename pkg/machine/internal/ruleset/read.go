package ruleset

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"net/netip"
	"slices"

	"golang.org/x/sys/unix"
)

// maxBytes limits the rules in memory. A chain beyond the limit counts as unreadable.
const maxBytes = 8 << 20

// Attributes and flags that x/sys/unix lacks.
const hookDevices, catchAll = 4, 2

// Table identifies a table.
type Table struct {
	Family uint8 // unix.NFPROTO_*
	Name   string
	Legacy bool // of iptables-legacy
}

type chainID struct {
	table Table
	name  string
}

// baseChain is a chain that is attached to a hook.
type baseChain struct {
	chainID
	hook       Hook
	priority   int32
	devices    []string
	nat, drops bool
}

type chain struct {
	rules   []rule
	omitted bool // it has more rules, for addresses that were not expected
	err     error
}

type rule struct {
	handle      uint64
	position    int
	comment     string
	neverHit    bool // it has a counter, which is zero
	expressions []expression
}

// expression is an nftables expression, or an xtables match or target.
type expression struct {
	name      string
	data      attributes
	extension string
	revision  uint64
	info      []byte
}

// Ruleset is a view of the current network namespace's rules. It caches what it reads, so it should
// be short-lived. It is not safe for concurrent use.
type Ruleset struct {
	socket    *socket
	local     func(netip.Addr) bool
	bases     []baseChain
	chains    map[chainID]chain
	keySizes  map[chainID]int
	addresses map[netip.Addr]bool
	bytes     int
	// Unread lists the tables of iptables-legacy that are loaded but could not be read.
	Unread []Table
}

// Open lists the base chains. local reports whether an address belongs to this server.
func Open(ctx context.Context, local func(netip.Addr) bool) (*Ruleset, error) {
	s, err := dial()
	if err != nil {
		return nil, err
	}
	r := &Ruleset{socket: s, local: local, chains: map[chainID]chain{}, keySizes: map[chainID]int{}, addresses: map[netip.Addr]bool{}}
	dormant := map[Table]bool{}
	err = s.ask(ctx, unix.NFT_MSG_GETTABLE, unix.NLM_F_DUMP, unix.NFPROTO_UNSPEC, func(family uint8, a attributes) {
		dormant[Table{Family: family, Name: a.text(unix.NFTA_TABLE_NAME)}] = a.number(unix.NFTA_TABLE_FLAGS)&unix.NFT_TABLE_F_DORMANT != 0
	})
	if err == nil {
		err = s.ask(ctx, unix.NFT_MSG_GETCHAIN, unix.NLM_F_DUMP, unix.NFPROTO_UNSPEC, func(family uint8, a attributes) {
			if a.get(unix.NFTA_CHAIN_HOOK) == nil {
				return
			}
			if b := parseBaseChain(family, a); !dormant[b.table] {
				r.bases = append(r.bases, b)
			}
		})
	}
	if err != nil {
		r.Close()
		return nil, err
	}
	r.readLegacy()
	slices.SortStableFunc(r.bases, func(a, b baseChain) int { return cmp.Compare(a.priority, b.priority) })
	return r, nil
}

// Close releases the netlink socket.
func (r *Ruleset) Close() { unix.Close(r.socket.fd) }

func parseBaseChain(family uint8, a attributes) baseChain {
	hook := a.get(unix.NFTA_CHAIN_HOOK)
	b := baseChain{
		chainID: chainID{Table{Family: family, Name: a.text(unix.NFTA_CHAIN_TABLE)}, a.text(unix.NFTA_CHAIN_NAME)},
		hook:    Hook(hook.number(unix.NFTA_HOOK_HOOKNUM)), priority: int32(hook.number(unix.NFTA_HOOK_PRIORITY)),
		nat: a.text(unix.NFTA_CHAIN_TYPE) == "nat", drops: a.number(unix.NFTA_CHAIN_POLICY) == drop,
		devices: []string{hook.text(unix.NFTA_HOOK_DEV)},
	}
	for _, device := range hook.get(hookDevices).all() {
		b.devices = append(b.devices, cString(device))
	}
	if family == unix.NFPROTO_NETDEV {
		b.hook += Ingress
	}
	return b
}

// Expect announces the addresses of packets that will be evaluated. Rules for other single addresses
// are not kept, so a chain is read again if a packet has an address that was not expected.
func (r *Ruleset) Expect(addresses ...netip.Addr) {
	for _, a := range addresses {
		if !a.IsValid() || r.addresses[a] {
			continue
		}
		r.addresses[a] = true
		for id, c := range r.chains {
			if c.omitted {
				delete(r.chains, id)
			}
		}
	}
}

func (r *Ruleset) chain(ctx context.Context, id chainID) chain {
	c, ok := r.chains[id]
	if ok || id.table.Legacy {
		return c
	}
	position := 0
	err := r.socket.ask(ctx, unix.NFT_MSG_GETRULE, unix.NLM_F_DUMP, id.table.Family, func(_ uint8, a attributes) {
		position++
		switch {
		case r.unexpected(a.get(unix.NFTA_RULE_EXPRESSIONS)):
			c.omitted = true
		case r.bytes > maxBytes:
			c.err = errors.New("too many rules")
		default:
			r.bytes += 2 * len(a) // the attributes, and about as much for their index
			c.rules = append(c.rules, parseRule(bytes.Clone(a), position))
		}
	}, textAttribute(unix.NFTA_RULE_TABLE, id.table.Name), textAttribute(unix.NFTA_RULE_CHAIN, id.name))
	c.err = cmp.Or(err, c.err)
	r.chains[id] = c
	return c
}

// unexpected reports whether a rule requires an address that no expected packet has.
func (r *Ruleset) unexpected(expressions attributes) bool {
	var register, size uint64 // of an address that the previous expression loaded
	for _, e := range expressions.all() {
		data, loaded := e.get(unix.NFTA_EXPR_DATA), size
		size = 0
		switch string(e.get(unix.NFTA_EXPR_NAME)) {
		case "payload\x00":
			field := [2]uint64{data.number(unix.NFTA_PAYLOAD_OFFSET), data.number(unix.NFTA_PAYLOAD_LEN)}
			if data.number(unix.NFTA_PAYLOAD_BASE) == unix.NFT_PAYLOAD_NETWORK_HEADER && slices.Contains(addressFields, field) {
				register, size = data.number(unix.NFTA_PAYLOAD_DREG), field[1]
			}
		case "cmp\x00":
			value := data.value(unix.NFTA_CMP_DATA)
			a, ok := netip.AddrFromSlice(value)
			if ok && uint64(len(value)) == loaded && data.number(unix.NFTA_CMP_SREG) == register && data.number(unix.NFTA_CMP_OP) == unix.NFT_CMP_EQ && !r.addresses[a] {
				return true
			}
		}
	}
	return false
}

// addressFields are the offsets and sizes of the addresses in IPv4 and IPv6 headers.
var addressFields = [][2]uint64{{12, 4}, {16, 4}, {8, 16}, {24, 16}}

func parseRule(a attributes, position int) rule {
	r := rule{handle: a.number(unix.NFTA_RULE_HANDLE), position: position}
	for data := a.get(unix.NFTA_RULE_USERDATA); len(data) >= 2 && len(data) >= 2+int(data[1]); data = data[2+int(data[1]):] {
		if data[0] == 0 {
			r.comment = cString(data[2 : 2+int(data[1])])
		}
	}
	for _, element := range a.get(unix.NFTA_RULE_EXPRESSIONS).all() {
		e := expression{name: element.text(unix.NFTA_EXPR_NAME), data: element.get(unix.NFTA_EXPR_DATA)}
		switch e.name {
		case "counter":
			r.neverHit = e.data.number(unix.NFTA_COUNTER_PACKETS) == 0
			continue
		case "match", "target": // their attributes have the same numbers
			e.extension, e.revision, e.info = e.data.text(unix.NFTA_MATCH_NAME), e.data.number(unix.NFTA_MATCH_REV), e.data.get(unix.NFTA_MATCH_INFO)
		}
		r.add(e)
	}
	return r
}

func (r *rule) add(e expression) {
	if e.extension == "comment" {
		r.comment = cString(e.info)
	} else {
		r.expressions = append(r.expressions, e)
	}
}

// element looks up the key at the start of a register, and returns the element's data in a map.
func (r *Ruleset) element(ctx context.Context, set chainID, register func(size int) bits) (data attributes, found truth) {
	table, name := textAttribute(unix.NFTA_SET_TABLE, set.table.Name), textAttribute(unix.NFTA_SET_NAME, set.name)
	if r.keySizes[set] == 0 {
		err := r.socket.ask(ctx, unix.NFT_MSG_GETSET, 0, set.table.Family, func(_ uint8, a attributes) {
			r.keySizes[set] = int(a.number(unix.NFTA_SET_KEY_LEN))
		}, table, name)
		if err != nil {
			return nil, maybe
		}
	}
	key := register(r.keySizes[set])
	if !key.complete() {
		return nil, maybe
	}
	get := func(element []byte) error {
		return r.socket.ask(ctx, unix.NFT_MSG_GETSETELEM, 0, set.table.Family, func(_ uint8, a attributes) {
			data = bytes.Clone(a.get(unix.NFTA_SET_ELEM_LIST_ELEMENTS).get(unix.NFTA_LIST_ELEM).get(unix.NFTA_SET_ELEM_DATA))
		}, table, name, nested(unix.NFTA_SET_ELEM_LIST_ELEMENTS, nested(unix.NFTA_LIST_ELEM, element)))
	}
	switch err := get(nested(unix.NFTA_SET_ELEM_KEY, attribute(unix.NFTA_DATA_VALUE, key.value))); {
	case err == nil:
		return data, yes
	case !errors.Is(err, unix.ENOENT):
		return nil, maybe
	}
	err := get(attribute(unix.NFTA_SET_ELEM_FLAGS, []byte{0, 0, 0, catchAll}))
	return data, is(err == nil)
}
