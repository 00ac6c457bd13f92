package diagnosis

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/member"
)

// Holding says which server holds an address with `via: link`. Its texts are safe to print.
type Holding struct {
	Address netip.Addr `json:"address"`
	Service string     `json:"service,omitempty"` // empty for an Elastic IP
	// Holders is empty if no server holds the address. It has several names during a handover, and
	// while servers do not hear each other. The fields below are about the last holder.
	Holders []string         `json:"holders,omitempty"`
	Since   time.Time        `json:"since,omitzero"` // by the clock of the server that reported it
	For     time.Duration    `json:"-"`              // the time since then, by the same clock
	Cause   member.MoveCause `json:"cause,omitempty"`
	Former  string           `json:"former,omitempty"`
}

// Why says why the holder took the address. It is empty if the holder did not report a cause.
func (h Holding) Why() string { return h.Cause.Explain(h.Former) }

// Holdings merges the servers' views into one entry per address, Elastic IPs first.
func Holdings(servers []member.Status) (all []Holding) {
	for _, a := range linkAddresses(servers) {
		h := Holding{Address: a.address, Service: a.service}
		held := a.in(member.LinkHeld)
		slices.SortStableFunc(held, func(x, y view) int { return cmp.Compare(y.age(), x.age()) })
		for _, v := range held {
			h.Holders = append(h.Holders, quoted(v.server.Name))
			h.Since, h.For, h.Cause, h.Former = v.Since, v.age(), member.MoveCause(quoted(string(v.Cause))), quoted(v.Former)
		}
		// The unit keeps an address while the holder's agent is stopped, and the others hear its beats.
		if i := slices.IndexFunc(a.views, view.knowsHolder); len(held) == 0 && i >= 0 {
			v := a.views[i]
			h.Holders, h.Since, h.For = []string{quoted(v.Holder)}, v.Since, v.age()
		}
		all = append(all, h)
	}
	return all
}

// view is what one server reports about one address.
type view struct {
	*member.LinkAddress
	server *member.Status
}

// age is the time since the view last changed, or 0 if that is unknown. Both times are from the same clock.
func (v view) age() time.Duration {
	if v.Since.IsZero() {
		return 0
	}
	return max(v.server.Time.Sub(v.Since), 0)
}

func (v view) knowsHolder() bool { return v.State == member.LinkHeld || v.Holder != "" }

// linkAddress has all views of one address.
type linkAddress struct {
	address netip.Addr
	service string
	views   []view
}

func (a linkAddress) String() string {
	if a.service == "" {
		return a.address.String()
	}
	return a.address.String() + " (" + a.service + ")"
}

func (a linkAddress) in(state member.LinkState) (found []view) {
	for _, v := range a.views {
		if v.State == state {
			found = append(found, v)
		}
	}
	return found
}

// linkAddresses groups the views of the responding servers by address, Elastic IPs first.
func linkAddresses(servers []member.Status) []linkAddress {
	all := map[netip.Addr]linkAddress{}
	for i := range servers {
		s := &servers[i]
		if s.Network.Link == nil || s.Time.IsZero() {
			continue
		}
		for j := range s.Network.Link.Addresses {
			v := view{&s.Network.Link.Addresses[j], s}
			if !v.Address.IsValid() || v.Address.Zone() != "" { // a zone is arbitrary text
				continue
			}
			a, known := all[v.Address]
			if !known {
				a = linkAddress{address: v.Address, service: quoted(v.Service)}
			}
			a.views = append(a.views, v)
			all[v.Address] = a
		}
	}
	return slices.SortedFunc(maps.Values(all), func(a, b linkAddress) int {
		return cmp.Or(min(len(a.service), 1)-min(len(b.service), 1), a.address.Compare(b.address))
	})
}

// quoted makes text from another server safe to print, and limits its length.
func quoted(text string) string {
	const longest = 253 // a node name
	if len(text) > longest {
		text = strings.ToValidUTF8(text[:longest], "") + "…"
	}
	return cluster.Visible(text)
}
