package teardown

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net/netip"
	"os"
	"slices"
	"time"

	"github.com/mustermetal/muster/pkg/bootstrap"
	"github.com/mustermetal/muster/pkg/durable"
	"github.com/mustermetal/muster/pkg/firewall"
	"github.com/mustermetal/muster/pkg/ipc"
	"github.com/mustermetal/muster/pkg/kubeadm"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/network"
	"github.com/mustermetal/muster/pkg/plan"
	"github.com/mustermetal/muster/pkg/speakers"
	"github.com/mustermetal/muster/pkg/systemd"
)

// NetworkReset removes muster's addresses, routes and firewall from this server.
type NetworkReset struct {
	State   string // the file that lists our IPv6 addresses
	Speaker string // the speaker's socket
	KubeVIP string // kube-vip's static pod manifest
	// Link and LinkPlan are the socket and the plan of muster-link.service.
	Link, LinkPlan string
	StopLink       func(ctx context.Context) error
	// Dependencies that stop the speakers and manage the firewall; tests replace them.
	StopSpeaker, EndKubeVIP func(ctx context.Context) error
	Guarded, Unguard        func(ctx context.Context) (bool, error) // report whether the firewall exists; remove it
}

// NewNetworkReset returns the NetworkReset for this server.
func NewNetworkReset() NetworkReset {
	return NetworkReset{
		State: layout.NetworkState, Speaker: layout.AnnounceSock, KubeVIP: layout.KubeVIP,
		Link: layout.LinkSock, LinkPlan: layout.LinkPlan, StopLink: stopLink,
		StopSpeaker: stopAnnounce, EndKubeVIP: endKubeVIP, Guarded: firewall.Present, Unguard: firewall.Remove,
	}
}

// NetworkRemains is the network configuration that muster has left on this server.
type NetworkRemains struct {
	Foreign string // a kube-vip manifest that muster did not write

	reset                                NetworkReset
	reconciler                           *network.Reconciler
	speakerRunning, kubeVIP, hasFirewall bool
	hasLink                              bool             // muster-link.service is running, or has a plan
	changes                              []network.Change // to remove addresses and routes
	kubeVIPAddress                       netip.Prefix     // added to lo by kube-vip, which does not remove it
}

// Lines describes what Remove would do, one action per line.
func (r NetworkRemains) Lines() []string { return slices.Concat(r.withdrawLines(), r.clearLines()) }

func (r NetworkRemains) withdrawLines() []string {
	var out []string
	if r.speakerRunning {
		out = append(out, fmt.Sprintf("stop %s, which withdraws its BGP routes", layout.UnitAnnounce))
	}
	if r.kubeVIP {
		out = append(out, "remove the kube-vip pod, which withdraws its BGP routes")
	}
	return out
}

func (r NetworkRemains) clearLines() []string {
	var out []string
	if r.hasLink {
		out = append(out, fmt.Sprintf("stop %s, which hands its addresses over to other servers", layout.UnitLink))
	}
	for _, c := range r.changes {
		out = append(out, c.String())
	}
	if r.kubeVIPAddress.IsValid() {
		out = append(out, fmt.Sprintf("remove %s (added by kube-vip) from lo", r.kubeVIPAddress))
	}
	if r.hasFirewall {
		out = append(out, fmt.Sprintf("remove the firewall (nftables table inet %s)", firewall.Table))
	}
	return out
}

// Look finds what there is to remove, and changes nothing.
func (r NetworkReset) Look(ctx context.Context, log *slog.Logger) (NetworkRemains, error) {
	reconciler := network.New(r.State, log)
	reconciler.Reject(nil)
	have := NetworkRemains{reset: r, reconciler: reconciler, speakerRunning: ipc.Answers(ctx, r.Speaker)}
	_, noPlan := os.Stat(r.LinkPlan)
	have.hasLink = noPlan == nil || ipc.Answers(ctx, r.Link)
	var wanted plan.Network
	manifest, err := os.ReadFile(r.KubeVIP)
	switch {
	case errors.Is(err, fs.ErrNotExist):
	case err != nil:
		return have, fmt.Errorf("reading the kube-vip manifest: %w", err)
	default:
		var a netip.Addr
		if a, have.kubeVIP = speakers.KubeVIPAddress(manifest); have.kubeVIP {
			wanted.Addresses = []netip.Prefix{netip.PrefixFrom(a, a.BitLen())}
		} else {
			have.Foreign = r.KubeVIP
		}
	}
	found, err := reconciler.Look(wanted)
	if err != nil {
		return have, err
	}
	for _, a := range found.Addresses {
		if !a.Ours {
			have.kubeVIPAddress = a.Prefix
		}
	}
	if found, err = reconciler.Look(plan.Network{}); err != nil {
		return have, err
	}
	have.changes = found.Changes
	have.hasFirewall, err = r.Guarded(ctx)
	return have, err
}

// Remove withdraws the announced routes, then removes the configuration.
func (r NetworkRemains) Remove(ctx context.Context) error {
	if err := r.withdraw(ctx); err != nil {
		return err
	}
	return r.clear(ctx)
}

// clear removes addresses, routes and the firewall, once nothing is announced.
func (r NetworkRemains) clear(ctx context.Context) error {
	if r.hasLink {
		if err := r.reset.StopLink(ctx); err != nil {
			return fmt.Errorf("no address, route or firewall was removed, because %s did not stop: %w", layout.UnitLink, err)
		}
		if err := ClearLink(r.reset.LinkPlan); err != nil {
			return err
		}
	}
	if err := r.reconciler.Apply(ctx, plan.Network{}); err != nil {
		return fmt.Errorf("removing addresses and routes: %w", err)
	}
	if r.kubeVIPAddress.IsValid() {
		if err := r.reconciler.RemoveForeignAddress(r.kubeVIPAddress); err != nil {
			return fmt.Errorf("removing addresses and routes: %w", err)
		}
	}
	_, err := r.reset.Unguard(ctx)
	return err
}

// withdraw hands over the addresses on the link, stops the speakers and gives the routers time to converge.
func (r NetworkRemains) withdraw(ctx context.Context) error {
	if r.hasLink {
		yieldLink(ctx, r.reset.Link)
	}
	if !r.speakerRunning && !r.kubeVIP {
		return nil
	}
	if r.speakerRunning {
		if err := r.reset.StopSpeaker(ctx); err != nil {
			return fmt.Errorf("nothing was removed, because the BGP speaker did not stop: %w", err)
		}
	}
	if r.kubeVIP {
		if err := r.reset.EndKubeVIP(ctx); err != nil {
			return fmt.Errorf("no address, route or firewall was removed: %w", err)
		}
	}
	pause := time.NewTimer(bootstrap.WithdrawHead)
	defer pause.Stop()
	select {
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-pause.C:
		return nil
	}
}

// endKubeVIP removes muster's kube-vip static pod and waits until it has stopped.
func endKubeVIP(ctx context.Context) error {
	return (&kubeadm.Kubeadm{Root: "/"}).EndKubeVIP(ctx)
}

// stopAnnounce stops the speaker's unit. A speaker that was started manually is reported, not
// stopped.
func stopAnnounce(ctx context.Context) error {
	return stopUnit(ctx, layout.UnitAnnounce, layout.AnnounceSock)
}

func stopLink(ctx context.Context) error { return stopUnit(ctx, layout.UnitLink, layout.LinkSock) }

// stopUnit stops a unit, and checks that no other process serves its socket.
func stopUnit(ctx context.Context, unit, socket string) error {
	const timeout = 30 * time.Second
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	units, err := systemd.Open(ctx, layout.UnitDir, durable.WriteFile)
	if err != nil {
		return err
	}
	defer units.Close()
	if err := units.Stop(ctx, unit); err != nil {
		return err
	}
	if ipc.Answers(ctx, socket) {
		return fmt.Errorf("a process other than %s is listening on %s; stop it first", unit, socket)
	}
	return nil
}
