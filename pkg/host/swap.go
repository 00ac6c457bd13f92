package host

import (
	"context"
	"fmt"
	"strings"

	"github.com/mustermetal/muster/pkg/internal/hostos"
)

const allowSwap = "set spec.kubernetes.kubelet.failSwapOn: false"

func (h *Host) swapAllowed() bool {
	fail, set := h.Cluster.Spec.Kubernetes.Kubelet["failSwapOn"].(bool)
	return set && !fail
}

// disableSwap turns swap off on a new server. On an existing node, an operator has enabled it,
// and moving the pods' pages back into memory could get them killed.
func (h *Host) disableSwap(ctx context.Context) error {
	if h.DisableSwap == nil || h.swapAllowed() || h.formed() || hostos.InContainer(h.Root) {
		return h.checkSwap()
	}
	active, err := hostos.ActiveSwap(h.Root)
	if err != nil || len(active) == 0 && !hostos.SwapAtBoot(h.Root) {
		return err
	}
	if err := h.DisableSwap(ctx); err != nil {
		return fmt.Errorf("cannot disable swap, which prevents the kubelet from starting: %w; run swapoff -a and remove it from /etc/fstab, or %s", err, allowSwap)
	}
	h.Log.Info("disabled swap", "active", strings.Join(active, " "))
	return h.checkSwap()
}

// checkSwap rejects swap that would prevent the kubelet from starting.
func (h *Host) checkSwap() error {
	if h.swapAllowed() {
		return nil
	}
	active, err := hostos.ActiveSwap(h.Root)
	if len(active) == 0 {
		return err
	}
	remedy := "and remove it from /etc/fstab (for a swap partition, also run systemctl mask NAME.swap)"
	if hostos.InContainer(h.Root) {
		remedy = "on the host of this container"
	}
	return fmt.Errorf("swap is enabled (%s), which prevents the kubelet from starting: run swapoff -a %s, or %s", strings.Join(active, ", "), remedy, allowSwap)
}
