package host

import (
	"context"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"time"
)

// sandboxPullTimeout is short, because the agent waits for it at startup and the image is tiny.
const sandboxPullTimeout = 20 * time.Second

var configuredSandbox = regexp.MustCompile(`(?m)^\s*sandbox = ["']([^"']+)["']`)

// usableSandbox returns the wanted pause image, unless it has moved to a repository from which this node
// cannot pull it. All nodes get a new imageRepository at once, and no pod starts without the image.
func (h *Host) usableSandbox(ctx context.Context, wanted string) string {
	config, _ := os.ReadFile(h.path(containerdConfig)) // a new server has none
	current := configuredSandbox.FindStringSubmatch(string(config))
	if !h.formed() || current == nil || path.Dir(current[1]) == path.Dir(wanted) {
		return wanted
	}
	ctx, cancel := context.WithTimeout(ctx, sandboxPullTimeout)
	defer cancel()
	if err := (Containers{h.Prefix, h.Run, h.Root}).EnsureImage(ctx, wanted); err != nil {
		h.Log.Warn("cannot pull the new pause image; keeping the current one until the agent restarts", "image", wanted, "error", err)
		return current[1]
	}
	return wanted
}

// EnsureImage pulls an image, unless containerd has it.
func (c Containers) EnsureImage(ctx context.Context, image string) error {
	if has, err := c.ctr(ctx, "images", "list", "--quiet"); err != nil || slices.Contains(strings.Fields(string(has)), image) {
		return err
	}
	return c.pull(ctx, image)
}
