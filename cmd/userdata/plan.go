package main

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"slices"
	"strings"

	"github.com/mustermetal/muster/cmd/userdata/internal/scaffold"
	"github.com/mustermetal/muster/pkg/cli"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/device"
	"github.com/mustermetal/muster/pkg/election"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/plan"
)

var planCommand = cli.Command{
	Name: "plan", Args: "[-f FILE] [--lock FILE] [-o text|json]", Words: cli.Any,
	Summary: "preview server roles, and what happens if some servers never boot",
	Help: `Previews the cluster that a cluster file describes: the role of each server, how many
servers must be up before the cluster forms, the listening ports, the addresses that each
server can hold, and any routes and BGP sessions.
Also shows what happens, and what to do, if some servers never boot.
Values that depend on server metadata are marked as such.

Examples:
  userdata plan
  userdata plan -o json | jq '.absent[] | select(.forms == "never")'

Exit codes: 0 success, 1 a file cannot be read, 64 usage error, 65 the cluster file or
lock file is invalid or missing.
`,
	Flags: func(set *flag.FlagSet) cli.Run {
		file, lock := fileFlag(set), lockFlag(set)
		set.String("o", "text", "the output `format`: text or json")
		return func(_ context.Context, s cli.Streams, names []string) error {
			named, err := file(names)
			if err != nil {
				return err
			}
			c, problems, err := load(s, named, *lock, false)
			if err != nil {
				return err
			}
			if show(s.Err, problems) > 0 {
				return errReported
			}
			f, err := foretell(c)
			if err != nil {
				return err
			}
			if s.JSON {
				return s.WriteJSON(f)
			}
			_, err = fmt.Fprint(s.Out, f)
			return err
		}
	},
}

// forecast is what will come of a cluster file.
type forecast struct {
	Name          string          `json:"name"`
	Servers       int             `json:"servers"`       // expected
	ControlPlanes int             `json:"controlPlanes"` // K
	Voters        int             `json:"voters"`        // N
	Quorum        int             `json:"quorum"`        // q
	Majority      int             `json:"majority"`      // what bootstrap quorum --majority lowers it to
	MayBeFaulty   int             `json:"mayBeFaulty"`   // wiped and surplus servers
	Eligible      string          `json:"eligible"`      // who may become a control plane, a sentence
	Join          string          `json:"join,omitempty"`
	Members       []memberPlan    `json:"members"` // those that the cluster file describes
	Absent        []absentPlan    `json:"absent"`
	Listens       []listenPlan    `json:"listens"`
	Endpoint      string          `json:"endpoint"`
	ElasticIPs    []elasticIPPlan `json:"elasticIPs"`
	Pools         []poolPlan      `json:"pools"`  // for Services
	Routes        string          `json:"routes"` // where the rest comes from, a sentence

	// EndpointServer is the server that the endpoint points to, if it does not fail over.
	EndpointServer string `json:"endpointServer,omitempty"`
	// NodeRanges are the pod ranges for which the file sets nodePrefixLength.
	NodeRanges []nodeRangePlan `json:"nodeRanges,omitempty"`

	// EndpointVia is bgp, link, local or external.
	EndpointVia   string `json:"endpointVia,omitempty"`
	NodeAddress   string `json:"nodeAddress,omitempty"`   // public, if the servers use their public addresses
	PodEncryption string `json:"podEncryption,omitempty"` // wireguard
	NetworkPolicy bool   `json:"networkPolicy,omitempty"` // muster installs kube-network-policies

	onlyAnnouncer string
	holders       []addressHolders
}

type nodeRangePlan struct {
	Pods         string `json:"pods"`
	PrefixLength int    `json:"prefixLength"`
	Nodes        int    `json:"nodes"` // that the pod range has room for
}

// memberPlan is a server that the cluster file describes.
type memberPlan struct {
	Hostname string        `json:"hostname"`
	Role     string        `json:"role"` // control-plane, worker, or either
	Private  string        `json:"private"`
	Routes   []routePlan   `json:"routes"`
	Sessions []sessionPlan `json:"sessions"`
	// Holds are the addresses that the server can hold or announce, in any role that it can have.
	Holds []sharedAddress `json:"holds,omitempty"`

	sessionsAs member.Role // only then it has them, where its role is open
}

type routePlan struct {
	To  string `json:"to"`
	Via string `json:"via"`
	Src string `json:"src"`
}

type sessionPlan struct {
	Router string `json:"router"`
	AS     uint32 `json:"as"`
	Source string `json:"source"`
	OwnAS  uint32 `json:"ownAS"`
	// IgnoredCustomerIP is a customerIP that is not the source, because the server does not have it.
	IgnoredCustomerIP string `json:"ignoredCustomerIP,omitempty"`
}

type elasticIPPlan struct {
	Address   string `json:"address"`
	On        string `json:"on"`
	Announces string `json:"announces"` // builtin, kube-vip or none
	Via       string `json:"via"`
}

type poolPlan struct {
	Name      string   `json:"name"`
	Addresses []string `json:"addresses"`
	Announces string   `json:"announces"` // builtin, metallb, calico or cilium
	Via       string   `json:"via"`
	Of        string   `json:"of,omitempty"` // with via: nodes

	ranges []string
}

type listenPlan struct {
	Ports         string `json:"ports"` // 6443, 30000-32767
	Protocol      string `json:"protocol"`
	At            string `json:"at"`
	Program       string `json:"program"`
	What          string `json:"what"`
	ControlPlanes bool   `json:"controlPlanes"` // there only
	Guarded       bool   `json:"guarded"`       // by the firewall, where it is on
}

// absentPlan is what happens when some servers never boot.
type absentPlan struct {
	Absent     int             `json:"absent"`
	Forms      election.Answer `json:"forms"`
	ByMajority election.Answer `json:"byMajority"`
	Comes      string          `json:"comes"`          // to what, a sentence
	Do         string          `json:"do,omitempty"`   // what helps
	Note       string          `json:"note,omitempty"` // what may be otherwise
}

const either, noRoutes = "control-plane or worker", "none"

func foretell(c cluster.Cluster) (forecast, error) {
	e := election.FromSpec(c.Spec)
	f := forecast{
		Name: c.Metadata.Name, Servers: c.Spec.Servers.Expect, ControlPlanes: c.Spec.Servers.ControlPlanes,
		Voters: e.N, Quorum: e.Q, Majority: election.Majority(e.N), MayBeFaulty: election.Tolerated(e.N, e.Q),
		Endpoint: c.Spec.Kubernetes.Endpoint.Address, Join: c.Spec.Join.CA,
		Members: []memberPlan{}, Absent: []absentPlan{}, ElasticIPs: []elasticIPPlan{}, Pools: []poolPlan{}, Eligible: strings.TrimPrefix(plan.WhoIsEligible(c.Spec.Servers.Eligible), "spec.servers.eligible selects "),
		Routes: "to each router in the metadata (peer_ips), via the private gateway, from the private address",
	}
	network := c.Spec.Network
	servers, err := describedServers(c.Spec)
	if err != nil {
		return f, err
	}
	f.foretellMembers(c.Spec, servers)
	f.EndpointVia, f.NodeAddress, f.PodEncryption = endpointVia(c.Spec), network.NodeAddress, network.PodEncryption
	f.NetworkPolicy = network.RunsPolicyEnforcer()
	f.onlyAnnouncer, f.holders = onlyAnnouncer(c.Spec), holdersOf(network, servers)
	f.EndpointServer = cmp.Or(c.Spec.EndpointServer(), f.onlyAnnouncer, onlyHolder(c.Spec, f.holders))
	for _, p := range c.Spec.Kubernetes.PodSubnets {
		if length := c.Spec.Kubernetes.NodePrefixLength.For(p); length != 0 {
			f.NodeRanges = append(f.NodeRanges, nodeRangePlan{p.String(), length, 1 << (length - p.Bits())})
		}
	}
	if !usesBGP(c.Spec) {
		f.Routes = noRoutes
	} else if c.Spec.Platform == cluster.PlatformStatic {
		f.Routes = "to each router in bgpNeighbors that is not on-link, via the private gateway, from the private address"
	}
	if c.Spec.Join.CA == "" {
		f.foretellAbsence(e, c.Spec)
	}
	for _, l := range c.Spec.Listeners() {
		ports := fmt.Sprint(l.First)
		if l.Last != l.First {
			ports = fmt.Sprintf("%d-%d", l.First, l.Last)
		}
		if l.At == cluster.AtPrivate && f.NodeAddress == cluster.AddressPublic {
			l.At = "public address"
		}
		f.Listens = append(f.Listens, listenPlan{ports, l.Protocol, l.At, l.Program, l.What, l.ControlPlanes, l.Guarded && c.Spec.Network.Firewall.Mode != cluster.FirewallOff})
	}
	f.foretellAddresses(network)
	return f, nil
}

func (f *forecast) foretellAddresses(n cluster.Network) {
	for _, ip := range n.ElasticIPs {
		e := elasticIPPlan{ip.Address.String(), ip.On, n.BGP.ControlPlane, ip.Reached()}
		if e.Via == cluster.ViaLink {
			e.Announces = cluster.SpeakerBuiltin
		}
		f.ElasticIPs = append(f.ElasticIPs, e)
	}
	for _, p := range n.LoadBalancer.Pools {
		pool := poolPlan{Name: p.Name, Addresses: []string{}, Announces: n.BGP.Services, Via: p.Reached()}
		if pool.Via != cluster.ViaBGP {
			pool.Announces = cluster.ServicesBuiltin
		}
		if pool.Via == cluster.ViaNodes {
			pool.Of = addressKind(n, p)
		}
		for _, r := range scaffold.Ranges(p.Addresses) {
			pool.ranges = append(pool.ranges, r.String())
		}
		for _, a := range p.Addresses {
			pool.Addresses = append(pool.Addresses, a.String())
		}
		f.Pools = append(f.Pools, pool)
	}
}

// foretellMembers says what each described server will be.
func (f *forecast) foretellMembers(spec cluster.Spec, servers []describedServer) {
	for _, s := range servers {
		d := s.Device
		m := memberPlan{Hostname: d.Hostname, Role: s.role, Holds: s.holds, Routes: []routePlan{}, Sessions: []sessionPlan{}}
		if a, ok := d.Private(spec.Kubernetes.Families()[0]); ok {
			m.Private = a.Prefix.Addr().String()
		}
		for _, r := range plan.ToRRoutes(d) {
			m.Routes = append(m.Routes, routePlan{r.Dst.Addr().String(), r.Via.String(), r.Src.String()})
		}
		m.addSessions(spec, d)
		f.Members = append(f.Members, m)
	}
}

// addSessions says with which routers muster's speaker on a server talks.
func (m *memberPlan) addSessions(spec cluster.Spec, d device.Device) {
	speaks := func(as member.Role) bool {
		elasticIPs, services := plan.Announces(spec, d, as == member.ControlPlane)
		return (m.Role == string(as) || m.Role == either) && (elasticIPs || services)
	}
	leads, works := speaks(member.ControlPlane), speaks(member.Worker)
	if !leads && !works {
		return
	}
	if m.Role == either && leads != works {
		m.sessionsAs = member.Worker
		if leads {
			m.sessionsAs = member.ControlPlane
		}
	}
	a := plan.AnnouncementFor(spec, d, d.ID)
	for _, p := range a.Peers {
		m.Sessions = append(m.Sessions, sessionPlan{p.Address.String(), p.AS, p.Source.String(), a.AS, ignoredCustomerIP(d, p)})
	}
}

func ignoredCustomerIP(d device.Device, p plan.Peer) string {
	for _, n := range d.BGPNeighbors {
		if slices.Contains(n.PeerIPs, p.Address) && n.CustomerIP.IsValid() && n.CustomerIP.Unmap() != p.Source {
			return n.CustomerIP.String()
		}
	}
	return ""
}

// onlyAnnouncer returns the only possible control plane that has routers to announce the endpoint to.
// It returns "" if there are several, or if that is not known before boot.
func onlyAnnouncer(spec cluster.Spec) string {
	if spec.Platform != cluster.PlatformStatic || endpointVia(spec) != cluster.ViaBGP ||
		spec.Network.BGP.ControlPlane == cluster.SpeakerNone || spec.Servers.ControlPlanes < 2 || spec.Join.CA != "" {
		return ""
	}
	var names []string
	for _, d := range plan.DescribedDevices(spec) {
		if ok, err := plan.Eligible(spec.Servers.Eligible, d); err == nil && ok && len(d.BGPNeighbors) > 0 {
			names = append(names, d.Hostname)
		}
	}
	if len(names) != 1 {
		return ""
	}
	return names[0]
}

// foretellAbsence says what becomes of the cluster for every number of servers that
// never boot.
func (f *forecast) foretellAbsence(e election.Config, spec cluster.Spec) {
	eligible := f.Servers // not known: as many as there are
	switch {
	case len(f.Members) > 0:
		eligible = len(slices.DeleteFunc(slices.Clone(f.Members), func(m memberPlan) bool { return m.Role == string(member.Worker) }))
	case len(spec.Servers.Eligible.List) > 0:
		eligible = len(spec.Servers.Eligible.List)
	}
	found := discoverers(spec.Discovery, f.Members)
	for _, a := range election.Absences(e, f.Servers, f.ControlPlanes, eligible) {
		p := absentPlan{Absent: a.Absent, Forms: a.Forms, ByMajority: a.ByMajority}
		p.Comes, p.Do = f.comesTo(a)
		if a.Forms != election.Never && found > 0 && a.Absent >= found {
			p.Note = fmt.Sprintf("requires at least one of the %d servers in spec.discovery to be up, for peer discovery", found)
			if found == 1 {
				p.Note = "requires the only server in spec.discovery to be up, for peer discovery"
			}
		}
		if a.Forms == election.Depends && e.N < f.Servers {
			p.Note = fmt.Sprintf("if %d of the %d electors are up", e.Q, e.N)
		}
		f.Absent = append(f.Absent, p)
	}
}

// discoverers is how many servers others find each other by, 0 where they do not
// depend on a few.
func discoverers(ways []cluster.Discovery, members []memberPlan) int {
	n, listens := 0, map[string]bool{}
	for _, m := range members {
		listens[m.Private] = true
	}
	for _, d := range ways {
		if d.Subnet != "" || d.DNS != "" || d.Multicast || d.PacketAPI != (cluster.PacketAPI{}) {
			return 0
		}
		for _, a := range d.Static {
			if len(members) == 0 || listens[a.String()] {
				n++
			}
		}
	}
	return n
}

// comesTo says what becomes of a cluster when servers never boot, and what to do.
func (f *forecast) comesTo(a election.Absence) (comes, do string) {
	here := f.Servers - a.Absent
	if a.Forms != election.Never {
		low, high := max(a.ControlPlanes[0], 1), a.ControlPlanes[1]
		comes = fmt.Sprintf("cluster forms with %s and %s", count(high, "control plane"), count(here-high, "worker"))
		if low < high {
			comes = fmt.Sprintf("cluster forms with %d servers, including %d to %d control planes", here, low, high)
		}
		if a.ControlPlanes[0] == 0 {
			comes = "cluster forms if an eligible server is up, with at most " + count(high, "control plane")
		}
		if high < f.ControlPlanes {
			do = fmt.Sprintf("servers that join later become control planes until there are %d", f.ControlPlanes)
		}
		return comes, do
	}
	worst := ""
	if f.Voters < f.Servers {
		worst = "as few as "
	}
	comes = fmt.Sprintf("no quorum: %s%d of %d votes", worst, max(0, f.Quorum-a.Missing), f.Quorum)
	switch {
	case here == 0:
		return "no cluster", ""
	case a.ControlPlanes[1] == 0:
		return "cluster cannot form: no running server is eligible as a control plane", "power on an eligible server (" + f.Eligible + ")"
	case a.ByMajority != election.Never:
		return comes, fmt.Sprintf("power on %d of the absent servers; if you cannot, run `bootstrap quorum --majority` on a waiting server to lower the quorum to %d", a.Missing, f.Majority)
	}
	do = fmt.Sprintf("power on %d of the absent servers", a.Missing)
	if f.Majority < f.Quorum {
		do += fmt.Sprintf(", or power on %d of them and run `bootstrap quorum --majority`", a.Missing-(f.Quorum-f.Majority))
	}
	return comes, do + "; if you cannot, start over: run `userdata init`, lower spec.servers.expect, and reinstall the servers"
}
