package localendpoint

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
)

// MaxHostsSize limits the size of a hosts file. Files with block lists can have a few megabytes.
const MaxHostsSize = 16 << 20

// header precedes the entries and ends with their name, so that they can be removed without a plan.
// It is stored, so its text must not change.
const header = "# muster rewrites all entries for "

// Addresses returns the addresses that the name resolves to, in the order in which clients try them.
func (p Plan) Addresses() []netip.Addr {
	return slices.Concat([]netip.Addr{p.Loopback}, p.ControlPlanes)
}

// Hosts returns the hosts file with the plan's entries in place of any earlier ones. They go last, so
// that a reverse lookup of the loopback address still returns localhost.
func (p Plan) Hosts(hosts string) string {
	var b strings.Builder
	kept := without(hosts, p.Name)
	b.WriteString(kept)
	if kept != "" && !strings.HasSuffix(kept, "\n") {
		b.WriteByte('\n')
	}
	b.WriteString(header + p.Name + "\n")
	for _, a := range p.Addresses() {
		fmt.Fprintf(&b, "%s %s\n", a, p.Name)
	}
	return b.String()
}

// InHosts reports whether a hosts file has exactly the plan's entries. Other programs may have moved
// or reformatted them: resolvers sort the loopback address first wherever it is.
func (p Plan) InHosts(hosts string) bool {
	var have []netip.Addr
	for line := range strings.Lines(hosts) {
		if address, name := entry(line); name == p.Name {
			a, _ := netip.ParseAddr(address)
			have = append(have, a)
		}
	}
	want := p.Addresses()
	slices.SortFunc(have, netip.Addr.Compare)
	slices.SortFunc(want, netip.Addr.Compare)
	return slices.Equal(have, want)
}

// WithoutEntries returns the hosts file without the entries that muster added.
func WithoutEntries(hosts string) string { return without(hosts) }

// without removes the entries for the given names and for those that a header names. It identifies
// them by name, not by position, because cloud-init moves the lines for 127.0.0.1 to the end of the
// file on some distributions.
func without(hosts string, names ...string) string {
	for line := range strings.Lines(hosts) {
		if name, ok := strings.CutPrefix(line, header); ok {
			names = append(names, strings.TrimSpace(name))
		}
	}
	var b strings.Builder
	for line := range strings.Lines(hosts) {
		if _, name := entry(line); !strings.HasPrefix(line, header) && (name == "" || !slices.Contains(names, name)) {
			b.WriteString(line)
		}
	}
	return b.String()
}

// entry parses a line with a single name. A line with aliases is never muster's.
func entry(line string) (address, name string) {
	line, _, _ = strings.Cut(line, "#")
	if fields := strings.Fields(line); len(fields) == 2 {
		return fields[0], strings.ToLower(fields[1])
	}
	return "", ""
}
