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

	"github.com/mustermetal/muster/pkg/internal/link"
	"github.com/mustermetal/muster/pkg/network"
	"github.com/mustermetal/muster/pkg/speakers"
)

// yieldLink moves the addresses to other servers. An address that no other server takes stays until the
// unit stops, because kubeadm reset uses the endpoint.
func yieldLink(ctx context.Context, socket string) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	_ = link.NewClient(socket).Yield(ctx, true) // the addresses of an unresponsive unit move when it stops
}

// ClearLink removes what a stopped muster-link.service leaves: its plan and, if the process was killed,
// the Elastic IPs of a single control plane, which do not expire.
func ClearLink(planFile string) error {
	p, _ := link.ReadPlan(planFile) // the unit cannot have started with a missing or invalid plan
	if err := network.RemoveSharedAddresses(p.ElasticIPs); err != nil {
		return err
	}
	if err := os.Remove(planFile); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("removing the plan of muster-link: %w", err)
	}
	return nil
}

// RetireKubeVIP removes muster's kube-vip pod if it announces one of the addresses, which have changed
// to `via: link`. It also removes the address from lo, where the kernel would answer ARP for it.
func (r NetworkReset) RetireKubeVIP(ctx context.Context, addresses []netip.Addr, log *slog.Logger) error {
	manifest, err := os.ReadFile(r.KubeVIP)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("reading the kube-vip manifest: %w", err)
	}
	a, ours := speakers.KubeVIPAddress(manifest)
	if !ours || !slices.Contains(addresses, a) {
		return nil
	}
	if err := r.EndKubeVIP(ctx); err != nil {
		return err
	}
	return network.New(r.State, log).RemoveForeignAddress(netip.PrefixFrom(a, a.BitLen()))
}
