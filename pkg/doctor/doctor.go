// Package doctor checks one server and its way to the others. No check changes anything. The agent
// runs some of them all the time, and bootstrap doctor all.
//
// Floor 2, for muster's own programs.
package doctor

import (
	"context"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/device"
	"github.com/mustermetal/muster/pkg/internal/enforcer"
	"github.com/mustermetal/muster/pkg/internal/localendpoint"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/plan"
)

// Server is what is checked. What is not known yet, as before a first boot, is zero.
type Server struct {
	Root    string // "/"; another directory in tests
	Cluster cluster.Cluster
	Device  device.Device
	Node    plan.Node
	Role    member.Role // once kubeadm has made the node
	Speaks  bool        // it has a BGP speaker of muster's

	// Unit is systemd's word for a unit's state, Metadata one reading of it.
	Unit     func(ctx context.Context, name string) (string, error)
	Metadata func(ctx context.Context) error
	// APIServer asks this server's own whether it is ready.
	APIServer func(ctx context.Context) error
	// Starved reports whether overload explains why the programs are slow. It may be nil.
	Starved func(programs ...string) bool
	// Balancer queries muster-balancer.service.
	Balancer func(ctx context.Context) (localendpoint.Status, error)
	// Enforcer reads the kernel state of kube-network-policies.
	Enforcer func(ctx context.Context) (enforcer.State, error)

	// The rest is for the checks that the agent does not run.
	Hardware     device.Hardware
	Synchronised func() (bool, error)
	Images       func(ctx context.Context) (missing []string, err error)
	HostFirewall func(ctx context.Context) (HostFirewall, error)
	Agent        func(ctx context.Context) (Told, error)
}

// Told is what this server's agent knows.
type Told struct {
	Servers []member.Status `json:"servers"`
	// Unreached has the servers that were asked to call back, with the ports that did not answer.
	Unreached map[string][]uint16 `json:"unreached"`
}

// How often the agent runs a check.
type watched int

const (
	never   watched = iota
	often           // it costs nothing
	outside         // it bothers others
)

type check struct {
	name    string
	watched watched
	run     func(Server, context.Context) member.Check
}

var checks = []check{
	{"cluster-file", never, Server.clusterFile},
	{"metadata", outside, Server.metadata},
	{"macs", never, Server.macs},
	{"node-name", never, Server.nodeName},
	{"hardware-id", never, Server.hardwareID},
	{"doubles", never, Server.doubles},
	{"clock", never, Server.clock},
	{"clocks", never, Server.clocks},
	{"free-memory", often, Server.freeMemory},
	{"swap-on", often, Server.swapOn},
	{"writable", often, Server.writable},
	{"inodes", never, Server.inodes},
	{"fsync", never, Server.fsync},
	{"link", often, Server.link},
	{"default-route", often, Server.defaultRoute},
	{"forwarding", often, Server.forwarding},
	{"connection-table", often, Server.connectionTable},
	{"dns", outside, Server.dns},
	{"router-routes", never, Server.routerRoutes},
	{"router-sessions", never, Server.routerSessions},
	{"bgp-subnet", never, Server.bgpSubnet},
	{"link-addresses", never, Server.linkAddresses},
	{"strict-arp", never, Server.strictARP},
	{"mtu", never, Server.mtu},
	{"ports-free", never, Server.portsFree},
	{"ports-out", never, Server.portsOut},
	{"ports-in", never, Server.portsIn},
	{"firewall", never, Server.firewall},
	{"host-firewall", never, Server.hostFirewall},
	{"endpoint", outside, Server.endpoint},
	{"endpoint-hosts", often, Server.endpointHosts},
	{"endpoint-balancer", often, Server.endpointBalancer},
	{checkBackends, often, Server.endpointBackends},
	{"agent", never, Server.agent},
	{"directory", often, Server.directory},
	{"speaker", often, Server.speaker},
	{"link-unit", often, Server.linkUnit},
	{"containerd", often, Server.containerd},
	{"images", never, Server.images},
	{"kubelet", often, Server.kubelet},
	{"pod-network", often, Server.podNetwork},
	{"network-policy", often, Server.networkPolicy},
	{"pod-dns", often, Server.podDNS},
	{"probes", never, Server.probes},
	{"etcd", never, Server.etcd},
	{"api-server", often, Server.apiServer},
	{"controller-manager", often, Server.controllerManager},
	{"scheduler", often, Server.scheduler},
	{"certificates", often, Server.certificates},
	{"ca-certificates", often, Server.authorities},
	{"snapshot", never, Server.snapshot},
}

// The code of a failed check is its name, or one of these where a check finds problems with
// different remedies.
const (
	codeTimeout              member.Code = "check-timeout"
	codeClockSkew            member.Code = "clock-skew" // the same as in pkg/diagnosis
	codeClockNotSynchronised member.Code = "clock-not-synchronised"
	codeFsyncSlow            member.Code = "fsync-slow"
	codeAddressChanged       member.Code = "address-changed"
	codeAddressMissing       member.Code = "address-missing"
	codeLinkDown             member.Code = "link-down"
	codeNoCarrier            member.Code = "link-no-carrier"
	codeCertificateInvalid   member.Code = "certificate-invalid"
	codeServingCertificate   member.Code = "serving-certificate"
	codeSnapshotOld          member.Code = "snapshot-old"
	codeSnapshotUpload       member.Code = "snapshot-upload-failing"
	codeSnapshotNoRecipients member.Code = "snapshot-no-recipients"
)

// limit is the timeout of one check, requestTimeout that of each request it makes.
const limit, requestTimeout = 5 * time.Second, 3 * time.Second

// Run runs all checks side by side.
func Run(ctx context.Context, s Server) []member.Check {
	ask := s.Agent
	once := sync.OnceValues(func() (Told, error) {
		ctx, cancel := context.WithTimeout(ctx, limit-time.Second/2)
		defer cancel()
		return ask(ctx)
	})
	s.Agent = func(context.Context) (Told, error) { return once() }
	all := make([]member.Check, len(checks))
	var running sync.WaitGroup
	for i, c := range checks {
		running.Go(func() { all[i] = c.within(ctx, s) })
	}
	running.Wait()
	return all
}

// within does not wait for a check that hangs in the kernel, as on a dead disk.
func (c check) within(ctx context.Context, s Server) (found member.Check) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	done := make(chan member.Check, 1)
	go func() { done <- c.run(s, ctx) }()
	select {
	case found = <-done:
	case <-ctx.Done():
		found = coded(codeTimeout, warn("The server may be overloaded, or a disk may be unresponsive. See uptime and dmesg.", "check %s timed out after %s", c.name, limit))
	}
	found.Name = c.name
	return found.WithCode()
}

func coded(code member.Code, c member.Check) member.Check {
	c.Code = code
	return c
}

func ok(format string, args ...any) member.Check {
	return member.Check{State: member.CheckOK, Text: fmt.Sprintf(format, args...)}
}

func warn(remedy, format string, args ...any) member.Check {
	return member.Check{State: member.CheckWarn, Text: fmt.Sprintf(format, args...), Remedy: remedy}
}

func fail(remedy, format string, args ...any) member.Check {
	return member.Check{State: member.CheckFail, Text: fmt.Sprintf(format, args...), Remedy: remedy}
}

// notChecked is the result of a check that does not apply here, or not yet.
func notChecked(why string) member.Check {
	return member.Check{State: member.CheckOK, Text: "not checked: " + why, Skipped: true}
}

var (
	noNode    = notChecked("this server is not a node yet")
	noPlane   = notChecked("this server is not a control plane")
	noAddress = notChecked("this server has no node address yet")
	noAgent   = notChecked("the agent is not responding")
)

func (s Server) path(p string) string { return filepath.Join(s.Root, p) }

// read is empty for a file that is not there.
func (s Server) read(p string) string {
	data, _ := os.ReadFile(s.path(p))
	return strings.TrimSpace(string(data))
}

// told has a check look at what the agent says of this server and of the others.
func (s Server) told(ctx context.Context, look func(own member.Status, t Told) member.Check) member.Check {
	t, err := s.Agent(ctx)
	i := slices.IndexFunc(t.Servers, func(o member.Status) bool { return o.Address == s.Node.Private && !o.Time.IsZero() })
	if err != nil || i < 0 {
		return noAgent
	}
	return look(t.Servers[i], t)
}

// peer is another server. Before a first boot only its address is known.
type peer struct {
	name         string
	address      netip.Addr
	controlPlane bool
}

// peers are some of the others, control planes first.
func (s Server) peers(ctx context.Context) (all []peer) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout-time.Second/2)
	defer cancel()
	answer := make(chan Told, 1)
	go func() { t, _ := s.Agent(ctx); answer <- t }()
	select {
	case t := <-answer:
		for _, o := range t.Servers {
			all = append(all, peer{o.Name, o.Address, o.Role == member.ControlPlane})
		}
	case <-ctx.Done():
	}
	slices.SortStableFunc(all, func(a, b peer) int { return strings.Compare(fmt.Sprint(b.controlPlane), fmt.Sprint(a.controlPlane)) })
	for _, d := range s.Cluster.Spec.Discovery {
		for _, a := range d.Static {
			if s.Role == member.NoRole && !slices.ContainsFunc(all, func(p peer) bool { return p.address == a }) {
				all = append(all, peer{name: a.String(), address: a})
			}
		}
	}
	all = slices.DeleteFunc(all, func(p peer) bool { return !p.address.IsValid() || p.address == s.Node.Private })
	return all[:min(len(all), 16)]
}

// failures probes all targets concurrently, and returns the labels of those that failed.
func failures[T any](targets []T, probe func(T) (label string, failed bool)) (labels []string) {
	all, failed := make([]string, len(targets)), make([]bool, len(targets))
	var probing sync.WaitGroup
	for i, target := range targets {
		probing.Go(func() { all[i], failed[i] = probe(target) })
	}
	probing.Wait()
	for i, label := range all {
		if failed[i] {
			labels = append(labels, label)
		}
	}
	return labels
}
