package firewall

import (
	"context"
	"encoding/binary"
	"errors"
	"maps"
	"net/netip"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"github.com/google/nftables/userdata"
	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"
)

// reader reads muster's table with requests that the kernel filters by table name. The library's own
// functions are unsuitable: they list the chains of all tables, and silently skip expressions that
// they cannot decode, which would hide drift.
type reader struct {
	conn *netlink.Conn
	err  error // the first failure; later requests return nothing
}

func read(ctx context.Context) (*table, error) {
	ctx, cancel := context.WithTimeout(ctx, netlinkTimeout)
	defer cancel()
	conn, err := netlink.Dial(unix.NETLINK_NETFILTER, nil)
	if err != nil {
		return nil, err
	}
	defer conn.Close() //nolint:errcheck // only read
	interruptWhenDone(ctx, conn)
	r := reader{conn: conn}
	t := r.table()
	if r.err != nil {
		return nil, r.err
	}
	return t, nil
}

func (r *reader) table() *table {
	found := r.get(unix.NFT_MSG_GETTABLE, 0)
	if len(found) == 0 {
		return nil
	}
	t := &table{flags: found[0].uint32(unix.NFTA_TABLE_FLAGS)}
	rules := map[string][]rule{}
	for _, a := range r.get(unix.NFT_MSG_GETRULE, netlink.Dump) {
		name := a.string(unix.NFTA_RULE_CHAIN)
		rules[name] = append(rules[name], r.rule(a))
	}
	names := []string{inputChain, nodePortChain, guardChain, forwardChain, outputChain}
	for _, name := range slices.Sorted(maps.Keys(rules)) {
		if !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	for _, name := range names {
		for _, a := range r.get(unix.NFT_MSG_GETCHAIN, 0, stringAttribute(unix.NFTA_CHAIN_NAME, name)) {
			t.chains = append(t.chains, chain{name: name, hook: r.hook(a), rules: rules[name]})
		}
	}
	t.members = r.members()
	// The use count reveals what was not read, such as a foreign chain with a drop policy and no rules.
	// It does not include anonymous sets.
	t.others = int(found[0].uint32(unix.NFTA_TABLE_USE)) - len(t.chains) - len(t.members)
	return t
}

func (r *reader) hook(chain attributes) *hook {
	if chain[unix.NFTA_CHAIN_HOOK] == nil {
		return nil
	}
	a := r.attributes(chain[unix.NFTA_CHAIN_HOOK])
	return &hook{
		number: a.uint32(unix.NFTA_HOOK_HOOKNUM), priority: int32(a.uint32(unix.NFTA_HOOK_PRIORITY)),
		drops: chain.uint32(unix.NFTA_CHAIN_POLICY) == uint32(nftables.ChainPolicyDrop),
	}
}

func (r *reader) rule(a attributes) rule {
	var out rule
	// User data is a list of type, length and value. The library's parser panics on any other content.
	if data := a[unix.NFTA_RULE_USERDATA]; len(data) > 2 && userdata.Type(data[0]) == userdata.TypeComment {
		out.comment = unix.ByteSliceToString(data[2:])
	}
	for _, e := range r.list(a[unix.NFTA_RULE_EXPRESSIONS]) {
		out.exprs = append(out.exprs, r.expression(e.string(unix.NFTA_EXPR_NAME), e[unix.NFTA_EXPR_DATA]))
	}
	return out
}

// undecoded is an expression of a kind that muster does not write.
type undecoded struct {
	expr.Any // always nil; embedded so that a rule can hold an undecoded
	name     string
	data     []byte
}

func (r *reader) expression(name string, data []byte) expr.Any {
	e := map[string]expr.Any{
		"meta": &expr.Meta{}, "payload": &expr.Payload{}, "ct": &expr.Ct{}, "fib": &expr.Fib{}, "bitwise": &expr.Bitwise{},
		"cmp": &expr.Cmp{}, "range": &expr.Range{}, "lookup": &expr.Lookup{}, "counter": &expr.Counter{}, "reject": &expr.Reject{},
	}[name]
	if name == "immediate" && r.attributes(data).uint32(unix.NFTA_IMMEDIATE_DREG) == unix.NFT_REG_VERDICT {
		e = &expr.Verdict{}
	}
	if e == nil || expr.Unmarshal(unix.NFPROTO_INET, data, e) != nil {
		return &undecoded{name: name, data: data}
	}
	if l, ok := e.(*expr.Lookup); ok && *l == (expr.Lookup{SourceRegister: register, SetName: l.SetName}) {
		if s := r.set(l.SetName); s != nil {
			return s
		}
	}
	return e
}

// set returns the content of an anonymous set, or nil for any other set.
func (r *reader) set(name string) *inSet {
	found := r.get(unix.NFT_MSG_GETSET, 0, stringAttribute(unix.NFTA_SET_NAME, name))
	if len(found) == 0 || found[0].uint32(unix.NFTA_SET_FLAGS)&unix.NFT_SET_ANONYMOUS == 0 {
		return nil
	}
	return &inSet{intervals: fromElements(r.elements(name), found[0].uint32(unix.NFTA_SET_FLAGS)&unix.NFT_SET_INTERVAL != 0)}
}

// members returns the sets of members that exist.
func (r *reader) members() memberSets {
	sets := memberSets{}
	for _, ip := range families {
		if len(r.get(unix.NFT_MSG_GETSET, 0, stringAttribute(unix.NFTA_SET_NAME, ip.members))) == 0 {
			continue
		}
		var addresses []netip.Addr
		for _, e := range r.elements(ip.members) {
			a, _ := netip.AddrFromSlice(e.Key)
			addresses = append(addresses, a)
		}
		slices.SortFunc(addresses, netip.Addr.Compare)
		sets[ip.members] = addresses
	}
	return sets
}

func (r *reader) elements(name string) (elements []nftables.SetElement) {
	for _, message := range r.get(unix.NFT_MSG_GETSETELEM, netlink.Dump, stringAttribute(unix.NFTA_SET_ELEM_LIST_SET, name)) {
		for _, a := range r.list(message[unix.NFTA_SET_ELEM_LIST_ELEMENTS]) {
			elements = append(elements, nftables.SetElement{
				Key:         r.attributes(a[unix.NFTA_SET_ELEM_KEY])[unix.NFTA_DATA_VALUE],
				IntervalEnd: a.uint32(unix.NFTA_SET_ELEM_FLAGS)&unix.NFT_SET_ELEM_INTERVAL_END != 0,
			})
		}
	}
	return elements
}

// get requests objects of muster's table. It returns nothing for an object that does not exist.
func (r *reader) get(request netlink.HeaderType, flags netlink.HeaderFlags, filter ...netlink.Attribute) []attributes {
	if r.err != nil {
		return nil
	}
	// The table's name is attribute 1 in every kind of request.
	data, err := netlink.MarshalAttributes(append(filter, stringAttribute(unix.NFTA_TABLE_NAME, Table)))
	if err != nil {
		r.err = err
		return nil
	}
	nfgenmsg := []byte{unix.NFPROTO_INET, unix.NFNETLINK_V0, 0, 0}
	replies, err := r.conn.Execute(netlink.Message{
		Header: netlink.Header{Type: unix.NFNL_SUBSYS_NFTABLES<<8 | request, Flags: netlink.Request | flags},
		Data:   slices.Concat(nfgenmsg, data),
	})
	if !errors.Is(err, unix.ENOENT) {
		r.err = err
	}
	var out []attributes
	for _, m := range replies {
		if len(m.Data) >= len(nfgenmsg) {
			out = append(out, r.attributes(m.Data[len(nfgenmsg):]))
		}
	}
	return out
}

func stringAttribute(kind uint16, value string) netlink.Attribute {
	return netlink.Attribute{Type: kind, Data: append([]byte(value), 0)}
}

// attributes holds netlink attributes by type.
type attributes map[uint16][]byte

func (a attributes) string(kind uint16) string { return unix.ByteSliceToString(a[kind]) }

func (a attributes) uint32(kind uint16) uint32 {
	if len(a[kind]) != 4 {
		return 0
	}
	return binary.BigEndian.Uint32(a[kind])
}

func (r *reader) attributes(data []byte) attributes {
	out := attributes{}
	for _, a := range r.split(data) {
		out[a.Type&^unix.NLA_F_NESTED] = a.Data
	}
	return out
}

// list decodes a sequence of NFTA_LIST_ELEM attributes.
func (r *reader) list(data []byte) []attributes {
	var out []attributes
	for _, a := range r.split(data) {
		out = append(out, r.attributes(a.Data))
	}
	return out
}

func (r *reader) split(data []byte) []netlink.Attribute {
	list, err := netlink.UnmarshalAttributes(data)
	if r.err == nil {
		r.err = err
	}
	return list
}
