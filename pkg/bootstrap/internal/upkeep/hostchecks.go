package upkeep

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/rollout"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/seam"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/turns"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/plan"
)

// hostCheck is one thing that must work after a trial if it worked before. Its name is stored.
type hostCheck struct {
	name string
	run  func(context.Context) error
	// patient checks wait by themselves, and load the server. They are not repeated once they have passed.
	patient bool
}

type checkError struct{ error }

// hostChecks knows what host settings can break.
type hostChecks struct {
	*session.Session
	host       seam.HostTester
	kubernetes healthChecker
	probes     *turns.ProbeGate
}

const (
	checkStartPod  = "new pods"
	checkPullImage = "image pulls"
	checkConflicts = "address conflicts"
	checkBGP       = "BGP"
	checkServices  = "Service addresses"
)

// list returns the checks that are not exempt, with causes before their symptoms. next is the spec on trial.
func (c hostChecks) list(next cluster.Spec, exempt []string) []hostCheck {
	all := []hostCheck{
		{name: "host preparation", run: func(context.Context) error { return c.Preparation.Err() }},
		{name: "firewall", run: c.firewall},
	}
	all = append(all, c.connections()...)
	all = append(all, hostCheck{name: "node", run: c.node}, hostCheck{name: checkBGP, run: c.bgp},
		c.link("link addresses", func(a member.LinkAddress) bool {
			return a.Service == "" && (a.State == member.LinkNoInterface || a.State == member.LinkUnfit)
		}),
		c.link(checkConflicts, func(a member.LinkAddress) bool { return a.Service == "" && a.State == member.LinkBlocked }),
		// A Service's address is also unfit while this server has none of its pods.
		c.link(checkServices, func(a member.LinkAddress) bool { return a.Service != "" && a.State == member.LinkNoInterface }))
	all = append(all, hostCheck{name: checkStartPod, patient: true, run: func(ctx context.Context) error {
		return c.Preparation.Exclude(ctx, c.host.StartPod) // preparation removes trial pods
	}})
	if next.Network.Probing() { // turning the probes off also admits a change that ends pulls on purpose
		all = append(all, hostCheck{name: checkPullImage, patient: true, run: c.host.PullImage})
	}
	for _, path := range turns.GatedPaths {
		if since := c.Now(); c.probes.Probe != nil {
			all = append(all, hostCheck{name: string(path) + " probe", run: func(ctx context.Context) error { return c.probes.Probe(ctx, since, path) }})
		}
	}
	return slices.DeleteFunc(all, func(check hostCheck) bool { return slices.Contains(exempt, check.name) })
}

// baselineTimeout is how long a check may take to pass before a trial.
const baselineTimeout = time.Minute

// inapplicable returns the checks that fail by design while the next spec is rolled out, and the expensive
// ones that it cannot affect.
func inapplicable(running, next cluster.Spec, controlPlane, hasPeers bool) (names []string) {
	if !rollout.ChangesRuntime(running, next) {
		names = append(names, checkStartPod, checkPullImage)
	}
	stillBGP := plan.ControlPlaneIPs(next)
	if slices.ContainsFunc(plan.ControlPlaneIPs(running), func(ip netip.Prefix) bool { return !slices.Contains(stillBGP, ip) }) {
		names = append(names, checkConflicts) // the other control planes answer ARP for it until their turns
	}
	if _, holds := plan.HoldsOnLink(running, controlPlane); !holds {
		names = append(names, checkServices) // not every server has to be in a pool's subnet
	}
	if running.Network.BGP.Services == cluster.ServicesMetalLB && !hasPeers {
		names = append(names, checkBGP) // MetalLB keeps this server's sessions until the operator removes it
	}
	return names
}

// baseline adds to exempt the checks that say nothing about the next spec, including those that already fail.
func (c hostChecks) baseline(ctx context.Context, next cluster.Spec, exempt []string) []string {
	exempt = slices.Concat(exempt, inapplicable(c.Cluster.Spec, next, c.IsControlPlane(), len(c.Board.Read().Network.Peers) > 0))
	ctx, cancel := context.WithTimeout(ctx, baselineTimeout)
	defer cancel()
	checks := c.list(next, exempt)
	failures := runAll(checks, func(check *hostCheck) error {
		for {
			if err := check.run(ctx); err == nil || check.patient || session.Sleep(ctx, BusyInterval) != nil {
				return err
			}
		}
	})
	for i, err := range failures {
		if err != nil {
			c.Log.Info("a check is already failing, so the trial will not require it", "check", checks[i].name, "error", err)
			exempt = append(exempt, checks[i].name)
		}
	}
	return exempt
}

// firstFailure runs one round of checks.
func firstFailure(ctx context.Context, checks []hostCheck) error {
	failures := runAll(checks, func(check *hostCheck) error {
		err := check.run(ctx)
		if err == nil && check.patient {
			check.run = func(context.Context) error { return nil }
		}
		return err
	})
	for i, err := range failures {
		if err != nil {
			return checkError{fmt.Errorf("%s: %w", checks[i].name, err)}
		}
	}
	return nil
}

func runAll(checks []hostCheck, run func(*hostCheck) error) []error {
	var work sync.WaitGroup
	failures := make([]error, len(checks))
	for i := range checks {
		work.Go(func() { failures[i] = run(&checks[i]) })
	}
	work.Wait()
	return failures
}

// connections checks every other control plane, and any one worker of each network, because a firewall or
// a route usually loses a whole rack.
func (c hostChecks) connections() (checks []hostCheck) {
	const maxNetworks, sample = 32, 5
	workers := map[netip.Prefix][]member.Record{}
	for _, m := range c.Fabric.Restore.Members() {
		network, _ := m.Address.Prefix(min(m.Address.BitLen()-8, 64)) // a /24 or a /64
		switch {
		case m.Inst == c.Self.Inst || m.Removed || m.HW == member.UnknownHW:
		case m.Role == member.ControlPlane:
			checks = append(checks, hostCheck{name: "connection to " + m.Name, run: func(ctx context.Context) error { return c.connect(ctx, m) }})
		case len(workers[network]) < sample:
			workers[network] = append(workers[network], m)
		}
	}
	networks := slices.SortedFunc(maps.Keys(workers), netip.Prefix.Compare)
	for _, network := range networks[:min(len(networks), maxNetworks)] {
		checks = append(checks, hostCheck{name: "connection to the workers in " + network.String(), run: func(ctx context.Context) (err error) {
			for _, m := range workers[network] {
				if err = c.connect(ctx, m); err == nil {
					break
				}
			}
			return err
		}})
	}
	return checks
}

// connect has a peer open new connections to this server. Established ones outlive a firewall change.
func (c hostChecks) connect(ctx context.Context, m member.Record) error {
	const etcdPeerPort = 2380
	ports := []uint16{c.Cluster.Spec.Ports.Agents}
	if c.IsControlPlane() && c.kubernetes.Healthy(ctx) == nil {
		ports = append(ports, plan.APIServerPort, etcdPeerPort)
	}
	ctx, cancel := context.WithTimeout(ctx, 2*session.MaxRetryDelay)
	defer cancel()
	reply, err := c.Fabric.Calls.Look(ctx, agent.Peer{Inst: m.Inst, Address: m.Address}, agent.LookRequest{Reach: ports})
	if err == nil && len(reply.Unreached) > 0 {
		err = fmt.Errorf("%s cannot connect to these ports of this server: %v", m.Name, reply.Unreached)
	}
	return err
}

func (c hostChecks) node(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 2*session.MaxRetryDelay)
	defer cancel()
	if err := nodeReady(ctx, c.kubernetes, c.Self.Node.Name); err != nil || !c.IsControlPlane() {
		return err
	}
	return c.kubernetes.Healthy(ctx)
}

func (c hostChecks) firewall(context.Context) error {
	if f := c.Board.Read().Network.Firewall; f.State == member.FirewallFailed {
		return errors.New(f.Reason)
	}
	return nil
}

// link returns a check that fails if muster-link does, or if any of its addresses is broken.
func (c hostChecks) link(name string, broken func(member.LinkAddress) bool) hostCheck {
	return hostCheck{name: name, run: func(context.Context) error {
		link := c.Board.Read().Network.Link
		if link == nil {
			return nil
		}
		if link.Problem != "" {
			return errors.New(link.Problem)
		}
		if i := slices.IndexFunc(link.Addresses, broken); i >= 0 {
			return fmt.Errorf("this server cannot hold %s: %s", link.Addresses[i].Address, cmp.Or(link.Addresses[i].Detail, "another host uses the address"))
		}
		return nil
	}}
}

func (c hostChecks) bgp(context.Context) error {
	peers := c.Board.Read().Network.Peers
	if len(peers) == 0 || slices.ContainsFunc(peers, func(p member.PeerStatus) bool { return p.State == "established" }) {
		return nil
	}
	return fmt.Errorf("no session is established; %s: %s", peers[0].Address, cmp.Or(peers[0].Reason, peers[0].State))
}
