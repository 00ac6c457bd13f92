package servingcerts

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/services"
)

// twoNodes has the members a (10.0.0.1) and b (10.0.0.2), whose agents report the given public addresses.
type twoNodes struct {
	resolver
	public    map[string]string
	nodes     []services.Node
	clock     time.Time
	directory error
	asked     int
}

func newTwoNodes(spec cluster.Spec, public map[string]string) *twoNodes {
	w := &twoNodes{public: public, nodes: []services.Node{{Name: "a", Ready: true}, {Name: "b", Ready: true}, {Name: "stranger", Ready: true}}}
	w.resolver = resolver{spec: spec, log: slog.New(slog.DiscardHandler), offers: map[string]offer{}, now: func() time.Time { return w.clock }}
	w.records = func(context.Context) ([]member.Record, error) {
		return []member.Record{{Inst: "1", Name: "a", HW: "a", Address: netip.MustParseAddr("10.0.0.1")}, {Inst: "2", Name: "b", HW: "b", Address: netip.MustParseAddr("10.0.0.2")}}, w.directory
	}
	w.ask = func(_ context.Context, of []member.Record) []*member.NodeAddresses {
		replies := make([]*member.NodeAddresses, len(of))
		for i, m := range of {
			w.asked++
			if list, responds := w.public[m.Name]; responds {
				replies[i] = &member.NodeAddresses{}
				for text := range strings.FieldsSeq(list) {
					replies[i].Public = append(replies[i].Public, netip.MustParseAddr(text))
				}
			}
		}
		return replies
	}
	return w
}

// expect compares the nodes' public addresses; ? marks an unconfirmed node.
func (w *twoNodes) expect(t *testing.T, want string) {
	t.Helper()
	nodes, err := w.resolve(t.Context(), w.nodes)
	got := ""
	for _, n := range nodes {
		got += fmt.Sprint(n.Public) + map[bool]string{true: "?"}[n.Unconfirmed]
	}
	if err != nil || got != want {
		t.Errorf("got %s, %v; want %s", got, err, want)
	}
}

func TestNodeAddresses(t *testing.T) {
	var reserving, listing, public cluster.Spec
	reserving.Network.ElasticIPs = []cluster.ElasticIP{{Address: netip.MustParsePrefix("192.0.2.50/32")}}
	reserving.Kubernetes.PodSubnets = []netip.Prefix{netip.MustParsePrefix("172.16.0.0/12")}
	listing.Static = []cluster.StaticServer{{Hostname: "A", Addresses: []cluster.StaticAddress{{Address: netip.MustParsePrefix("192.0.2.1/24"), Public: true}}}}
	public.Network.NodeAddress = cluster.AddressPublic
	unmarked := public
	unmarked.Static = []cluster.StaticServer{{Hostname: "a", Addresses: []cluster.StaticAddress{{Address: netip.MustParsePrefix("2001:db8::1/64")}}}}
	type reports = map[string]string
	for _, row := range []struct {
		name   string
		spec   cluster.Spec
		public reports
		want   string
	}{
		{"one per family", cluster.Spec{}, reports{"a": "192.0.2.1 192.0.2.9 2001:db8::1", "b": ""}, "[192.0.2.1 2001:db8::1][][]"},
		{"an agent does not respond", cluster.Spec{}, reports{"a": "192.0.2.1"}, "[192.0.2.1][]?[]"},
		{"another member's node address", cluster.Spec{}, reports{"a": "10.0.0.2", "b": ""}, "[][][]"},
		{"two report one address", cluster.Spec{}, reports{"a": "192.0.2.1", "b": "192.0.2.1"}, "[][][]"},
		{"reserved addresses", reserving, reports{"a": "192.0.2.50 172.16.0.1 127.0.0.1 fe80::1 ::ffff:10.0.0.2 2001:db8::1%eth0", "b": ""}, "[][][]"},
		{"spec.static decides a conflict", listing, reports{"a": "192.0.2.1", "b": "192.0.2.1"}, "[192.0.2.1][][]"},
		{"spec.static lists another address", listing, reports{"a": "192.0.2.9", "b": "192.0.2.2"}, "[][192.0.2.2][]"},
		{"public node addresses", public, reports{"a": "192.0.2.9"}, "[10.0.0.1][10.0.0.2]?[]"},
		{"spec.static lists another address without public: true", unmarked, reports{"a": "2001:db8::9", "b": ""}, "[10.0.0.1][10.0.0.2][]"},
	} {
		t.Run(row.name, func(t *testing.T) { newTwoNodes(row.spec, row.public).expect(t, row.want) })
	}
}

func TestNodeAddressesAreCached(t *testing.T) {
	w := newTwoNodes(cluster.Spec{}, map[string]string{"a": "192.0.2.1", "b": "192.0.2.2"})
	w.directory = errors.New("unavailable")
	if _, err := w.resolve(t.Context(), w.nodes); !errors.Is(err, w.directory) {
		t.Errorf("without a directory: %v", err)
	}
	w.directory = nil
	w.expect(t, "[192.0.2.1][192.0.2.2][]")
	w.public["a"], w.nodes[0].Boot = "192.0.2.9", "next"
	w.expect(t, "[192.0.2.9][192.0.2.2][]")
	if w.asked != 3 {
		t.Errorf("%d requests to agents, want one per boot", w.asked)
	}
	w.public, w.directory, w.clock = nil, errors.New("unavailable"), w.clock.Add(time.Hour)
	w.expect(t, "[192.0.2.9][192.0.2.2][]?")
}
