package host

import (
	"context"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/internal/egress"
	"github.com/mustermetal/muster/pkg/layout"
)

const (
	// trialNamespace keeps a trial pull apart from the kubelet's images.
	trialNamespace = "muster-trial"
	// foreignPlatform is one that the pause image has and no server runs. containerd downloads only the
	// blobs that it lacks, and registries redirect only the requests for blobs.
	foreignPlatform = "linux/ppc64le"
	// A registry that fails briefly must not stop the rollout.
	trialPulls     = 3
	trialPullDelay = 10 * time.Second
)

// pullTrial pulls the pause image with the current containerd, and returns a check that its successor can
// do the same. The check always passes if containerd stays, or cannot pull now, as at an air-gapped site.
func (r *Runtime) pullTrial(ctx context.Context, pins []cluster.Pin) func(context.Context) error {
	h, pass := r.Host, func(context.Context) error { return nil }
	image := h.sandboxInUse()
	if image == "" || !slices.ContainsFunc(pins, func(p cluster.Pin) bool { return p.Name == "containerd" }) {
		return pass
	}
	platforms := []string{"--platform", "linux/" + h.Arch, "--platform", foreignPlatform}
	err := h.pullAndRemove(ctx, sandboxPullTimeout, image, platforms)
	if err != nil { // a mirror may have only the servers' platforms
		platforms = platforms[:2]
		err = h.pullAndRemove(ctx, sandboxPullTimeout, image, platforms)
	}
	if err != nil {
		h.Log.Info("containerd cannot pull the pause image, so its trial includes no pull", "image", image, "error", err)
		return pass
	}
	return func(ctx context.Context) error {
		for try := 1; ; try++ {
			err := h.pullAndRemove(ctx, 2*sandboxPullTimeout, image, platforms)
			if err == nil {
				return nil
			}
			if try == trialPulls {
				return fmt.Errorf("the new containerd cannot pull %s, although the previous one could: %w", image, egress.ExplainPull(err))
			}
			select {
			case <-ctx.Done():
				return ctx.Err()
			case <-time.After(trialPullDelay):
			}
		}
	}
}

// PullImage has containerd pull the pause image again, to test the proxy, the CAs and the registry settings.
func (h *Host) PullImage(ctx context.Context) error {
	return egress.ExplainPull(h.pullAndRemove(ctx, sandboxPullTimeout, h.sandboxInUse(), []string{"--platform", "linux/" + h.Arch}))
}

// sandboxInUse returns the pause image in containerd's configuration, or "".
func (h *Host) sandboxInUse() string {
	config, _ := os.ReadFile(h.path(containerdConfig)) // the trial pod reports a missing file
	if match := configuredSandbox.FindSubmatch(config); match != nil {
		return string(match[1])
	}
	return ""
}

// pullAndRemove has the daemon pull an image, and removes it so that the next pull downloads it again.
func (h *Host) pullAndRemove(ctx context.Context, timeout time.Duration, image string, platforms []string) error {
	ctr := func(args ...string) error {
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		_, err := h.Run(ctx, h.Prefix.Bin()+"/ctr", append([]string{"--address", h.path(layout.Containerd), "--namespace", trialNamespace}, args...)...)
		return err
	}
	err := ctr(slices.Concat([]string{"images", "pull", "--skip-metadata", "--hosts-dir", registries}, platforms, []string{image})...)
	// After a failed pull, the namespace stays, and containerd collects its content later.
	_ = ctr("images", "remove", "--sync", image)
	_ = ctr("namespaces", "remove", trialNamespace)
	return err
}
