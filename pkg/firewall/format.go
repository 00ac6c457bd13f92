package firewall

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"
)

// String returns the table as nft --stateless list table prints it.
func (t *table) String() string { return t.format(false) }

// digest identifies the table without the members' addresses, which are compared separately.
func (t *table) digest() string {
	if t == nil {
		return digest("")
	}
	rules := *t
	rules.members = memberSets{}
	for name := range t.members {
		rules.members[name] = nil
	}
	return digest(rules.String())
}

// format prints the table in nft's syntax. Drift detection compares this text, so an expression
// that muster does not write is never skipped: it is printed raw, in brackets.
func (t *table) format(counters bool) string {
	if t == nil {
		return ""
	}
	var sections []string
	if t.flags&unix.NFT_TABLE_F_DORMANT != 0 {
		sections = append(sections, "\tflags dormant\n")
	}
	if t.others != 0 {
		sections = append(sections, fmt.Sprintf("\t# chains, sets or other objects that are not shown: %d\n", t.others))
	}
	for _, ip := range families {
		if addresses, ok := t.members[ip.members]; ok {
			sections = append(sections, formatSet(ip, addresses))
		}
	}
	for _, c := range t.chains {
		var b strings.Builder
		fmt.Fprintf(&b, "\tchain %s {\n", c.name)
		if c.hook != nil {
			fmt.Fprintf(&b, "\t\t%s\n", c.hook)
		}
		for _, r := range c.rules {
			fmt.Fprintf(&b, "\t\t%s\n", r.format(counters))
		}
		sections = append(sections, b.String()+"\t}\n")
	}
	return "table inet " + Table + " {\n" + strings.Join(sections, "\n") + "}\n"
}

// formatSet prints a set of members. Like nft, it puts two IPv4 addresses or one IPv6 address on a line.
func formatSet(ip family, addresses []netip.Addr) string {
	text := fmt.Sprintf("\tset %s {\n\t\ttype %s\n", ip.members, ip.source.key.Name)
	var lines []string
	for part := range slices.Chunk(addresses, map[family]int{ipv4: 2, ipv6: 1}[ip]) {
		lines = append(lines, strings.ReplaceAll(strings.Trim(fmt.Sprint(part), "[]"), " ", ", "))
	}
	if len(lines) > 0 {
		text += "\t\telements = { " + strings.Join(lines, ",\n\t\t\t     ") + " }\n"
	}
	return text + "\t}\n"
}

var (
	hookNames = map[uint32]string{
		unix.NF_INET_PRE_ROUTING: "prerouting", unix.NF_INET_LOCAL_IN: "input", unix.NF_INET_FORWARD: "forward",
		unix.NF_INET_LOCAL_OUT: "output", unix.NF_INET_POST_ROUTING: "postrouting",
	}
	priorityNames = map[int32]string{0: "filter", nodePortPriority: "dstnat - 10"}
	familyNames   = map[byte]string{unix.NFPROTO_IPV4: "ipv4", unix.NFPROTO_IPV6: "ipv6"}
	protocolNames = map[byte]string{unix.IPPROTO_TCP: "tcp", unix.IPPROTO_UDP: "udp", unix.IPPROTO_SCTP: "sctp"}
)

func nameOf[K byte | int32 | uint32](number K, names map[K]string) string {
	return cmp.Or(names[number], fmt.Sprint(number))
}

// String returns the chain's declaration.
func (h *hook) String() string {
	policy := "accept"
	if h.drops {
		policy = "drop"
	}
	return fmt.Sprintf("type filter hook %s priority %s; policy %s;", nameOf(h.number, hookNames), nameOf(h.priority, priorityNames), policy)
}

// phrases are the terms that have no parameters.
var phrases = func() map[string]term {
	all := podInterfaces()
	maps.Copy(all, map[string]term{
		`iif "lo"`: fromLoopback, "meta skuid != 0": notRoot, "fib daddr type local": toThisServer, "ct state established,related": established,
		"accept": accept, "drop": drop, "jump " + guardChain: jumpToGuard, "reject with tcp reset": reset, "ct direction reply": replies,
	})
	return all
}()

func (r rule) format(counters bool) string {
	var words []string
	for rest := r.exprs; len(rest) > 0; {
		word, n := formatTerm(rest, counters)
		words, rest = append(words, word), rest[n:]
	}
	if r.comment != "" {
		words = append(words, "comment "+strconv.Quote(r.comment))
	}
	return strings.Join(words, " ")
}

// formatTerm prints the term that exprs starts with, and returns the number of its expressions.
func formatTerm(exprs []expr.Any, counters bool) (string, int) {
	for text, t := range phrases {
		if _, ok := cut(exprs, t); ok {
			return text, len(t[0])
		}
	}
	// Like nft, omit a match on the protocol if the following matches imply it.
	for _, ip := range families {
		if rest, ok := cut(exprs, ip.packets()); ok {
			if text, n := formatMatches(rest, ip.destination, ip.source); n > 0 {
				return text, len(exprs) - len(rest) + n
			}
		}
	}
	for name, protocol := range map[string]term{"tcp": tcp, "udp": udp} {
		if rest, ok := cut(exprs, protocol); ok {
			if text, n := formatMatches(rest, destinationPort); n > 0 {
				return strings.Replace(text, "th", name, 1), len(exprs) - len(rest) + n
			}
		}
	}
	for _, f := range []field{nfproto, l4proto, destinationPort} {
		if text, n := formatMatches(exprs, f); n > 0 {
			return text, n
		}
	}
	switch e := exprs[0].(type) {
	case *expr.Counter:
		if counters {
			return fmt.Sprintf("counter packets %d bytes %d", e.Packets, e.Bytes), 1
		}
		return "counter", 1
	case *inSet:
		return fmt.Sprintf("[lookup %x]", e.intervals), 1
	case *undecoded:
		return fmt.Sprintf("[%s %x]", e.name, e.data), 1
	default:
		return fmt.Sprintf("[%T %+v]", e, reflect.ValueOf(e).Elem()), 1
	}
}

// cut removes a term with one alternative from the start of exprs.
func cut(exprs []expr.Any, t term) (rest []expr.Any, found bool) {
	if n := len(t[0]); len(exprs) >= n && reflect.DeepEqual(exprs[:n], t[0]) {
		return exprs[n:], true
	}
	return nil, false
}

// formatMatches prints the matches that exprs starts with, at most one for each field in turn,
// and returns the number of their expressions.
func formatMatches(exprs []expr.Any, fields ...field) (text string, n int) {
	var words []string
	for _, f := range fields {
		if rest, ok := cut(exprs[n:], term{{f.load}}); ok && len(rest) > 0 {
			if values, used := f.formatOperand(rest); used > 0 {
				words, n = append(words, f.name+" "+values), n+1+used
			}
		}
	}
	return strings.Join(words, " "), n
}

// formatOperand prints what the loaded field is compared with. It accepts only the expressions
// that field.in generates.
func (f field) formatOperand(exprs []expr.Any) (text string, n int) {
	var i interval
	switch e := exprs[0].(type) {
	case *inSet:
		var words []string
		for _, i := range e.intervals {
			words = append(words, f.formatInterval(i))
		}
		return "{ " + strings.Join(words, ", ") + " }", 1
	case *expr.Lookup:
		if *e == (expr.Lookup{SourceRegister: register, SetName: e.SetName}) {
			return "@" + e.SetName, 1
		}
	case *expr.Cmp:
		i = single(e.Data)
	case *expr.Range:
		i = interval{e.FromData, e.ToData}
	case *expr.Bitwise:
		if len(exprs) < 2 {
			return "", 0
		}
		if c, ok := exprs[1].(*expr.Cmp); ok {
			bits, _ := net.IPMask(e.Mask).Size()
			i = prefixInterval(c.Data, bits)
		}
	}
	if len(i.first) != int(f.key.Bytes) || len(i.last) != len(i.first) {
		return "", 0
	}
	t := f.in(i)
	if _, ok := cut(slices.Concat([]expr.Any{f.load}, exprs), t); !ok || len(t[0]) == 0 {
		return "", 0
	}
	return f.formatInterval(i), len(t[0]) - 1
}

func (f field) formatInterval(i interval) string {
	if i.isSingle() {
		return f.formatValue(i.first)
	}
	if bits := i.prefixBits(); f.isAddress() && bits >= 0 {
		return fmt.Sprintf("%s/%d", f.formatValue(i.first), bits)
	}
	return f.formatValue(i.first) + "-" + f.formatValue(i.last)
}

func (f field) formatValue(value []byte) string {
	switch {
	case len(value) != int(f.key.Bytes):
		return fmt.Sprintf("%#x", value)
	case f == nfproto:
		return nameOf(value[0], familyNames)
	case f == l4proto:
		return nameOf(value[0], protocolNames)
	case f == destinationPort:
		return fmt.Sprint(binary.BigEndian.Uint16(value))
	}
	address, _ := netip.AddrFromSlice(value)
	return address.String()
}
