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

	"github.com/mustermetal/muster/pkg/announce"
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

// NetworkReset takes muster's addresses, routes and firewall off this server.
type NetworkReset struct {
	State   string // the file that lists our IPv6 addresses
	Speaker string // the speaker's socket
	KubeVIP string // the manifest of its pod
	// The hands that end what announces and guards; tests have their own.
	StopSpeaker, EndKubeVIP func(ctx context.Context) error
	Guarded, Unguard        func(ctx context.Context) (bool, error) // whether there is a firewall; remove it
}

// NewNetworkReset is that of a server.
func NewNetworkReset() NetworkReset {
	return NetworkReset{
		State: layout.NetworkState, Speaker: layout.AnnounceSock, KubeVIP: layout.KubeVIP,
		StopSpeaker: stopAnnounce, EndKubeVIP: endKubeVIP, Guarded: firewall.Present, Unguard: firewall.Remove,
	}
}

// NetworkRemains are what there is of muster's in the network of this server.
type NetworkRemains struct {
	Foreign string // the manifest of a kube-vip that is not muster's

	reset                    NetworkReset
	reconciler               *network.Reconciler
	speaks, kubeVIP, guarded bool
	changes                  []network.Change // that undo addresses and routes
	left                     netip.Prefix     // kube-vip put it on lo, and would leave it there
}

// Lines say what Remove would do.
func (r NetworkRemains) Lines() []string { return slices.Concat(r.withdrawn(), r.cleared()) }

func (r NetworkRemains) withdrawn() []string {
	var out []string
	if r.speaks {
		out = append(out, fmt.Sprintf("stop %s, which withdraws what it announces", layout.UnitAnnounce))
	}
	if r.kubeVIP {
		out = append(out, "remove the kube-vip pod, which withdraws what it announces")
	}
	return out
}

func (r NetworkRemains) cleared() []string {
	var out []string
	for _, c := range r.changes {
		out = append(out, c.String())
	}
	if r.left.IsValid() {
		out = append(out, fmt.Sprintf("remove %s on lo, which kube-vip added", r.left))
	}
	if r.guarded {
		out = append(out, fmt.Sprintf("remove the firewall, the table inet %s of nftables", firewall.Table))
	}
	return out
}

// Look finds what there is.
func (r NetworkReset) Look(ctx context.Context, log *slog.Logger) (NetworkRemains, error) {
	reconciler := network.New(r.State, log)
	reconciler.Reject(nil)
	have := NetworkRemains{reset: r, reconciler: reconciler, speaks: ipc.Answers(ctx, r.Speaker)}
	var wanted plan.Network
	manifest, err := os.ReadFile(r.KubeVIP)
	switch {
	case errors.Is(err, fs.ErrNotExist):
	case err != nil:
		return have, fmt.Errorf("looking for kube-vip: %w", err)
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
			have.left = a.Prefix
		}
	}
	if found, err = reconciler.Look(plan.Network{}); err != nil {
		return have, err
	}
	have.changes = found.Changes
	have.guarded, err = r.Guarded(ctx)
	return have, err
}

// Remove takes off what was found.
func (r NetworkRemains) Remove(ctx context.Context) error {
	if err := r.withdraw(ctx); err != nil {
		return err
	}
	return r.clear(ctx)
}

// clear removes addresses, routes and the firewall, once nothing is announced.
func (r NetworkRemains) clear(ctx context.Context) error {
	if err := r.reconciler.Apply(ctx, plan.Network{}); err != nil {
		return fmt.Errorf("removing addresses and routes: %w", err)
	}
	if r.left.IsValid() {
		if err := r.reconciler.RemoveForeignAddress(r.left); err != nil {
			return fmt.Errorf("removing addresses and routes: %w", err)
		}
	}
	_, err := r.reset.Unguard(ctx)
	return err
}

// withdraw ends who announces and gives the routers the time to act on it.
func (r NetworkRemains) withdraw(ctx context.Context) error {
	if !r.speaks && !r.kubeVIP {
		return nil
	}
	if r.speaks {
		if err := r.reset.StopSpeaker(ctx); err != nil {
			return fmt.Errorf("nothing was removed, because the speaker did not stop: %w", err)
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

// endKubeVIP takes the pod away that muster laid, and waits until it has ended.
func endKubeVIP(ctx context.Context) error {
	return (&kubeadm.Kubeadm{Root: "/"}).EndKubeVIP(ctx)
}

// stopAnnounce stops the speaker's unit; one that was started by hand is not ours
// to end.
func stopAnnounce(ctx context.Context) error {
	const patience = 30 * time.Second
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	units, err := systemd.Open(ctx, layout.UnitDir, durable.WriteFile)
	if err != nil {
		return err
	}
	defer units.Close()
	if err := units.Stop(ctx, layout.UnitAnnounce); err != nil {
		return err
	}
	if _, err := announce.NewClient(layout.AnnounceSock).Status(ctx); err == nil {
		return fmt.Errorf("something other than %s answers at %s: stop it first", layout.UnitAnnounce, layout.AnnounceSock)
	}
	return nil
}
