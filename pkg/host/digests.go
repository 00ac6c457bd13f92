package host

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/mustermetal/muster/pkg/layout"
)

// nameByDigest gives images that the server's image or an archive brought by their tag the
// name by which muster's manifests ask for them, too: that with the digest. The kubelet
// would look for that one in a registry.
func (h *Host) nameByDigest(ctx context.Context) error {
	ctr := func(args ...string) ([]byte, error) {
		return h.Run(ctx, h.Prefix.Bin()+"/ctr", append([]string{"--address", h.path(layout.Containerd), "--namespace", "k8s.io", "images"}, args...)...)
	}
	for _, p := range h.Cluster.Lock {
		image, ok := p.Image()
		if !ok {
			continue
		}
		out, err := ctr("list")
		if err != nil {
			return fmt.Errorf("listing containerd images: %w", err)
		}
		want, pinned := "sha256:"+p.For(h.Arch).SHA256, image.Registry+"/"+image.Repository+"@sha256:"+p.For(h.Arch).SHA256
		var names []string // of what has that digest
		for line := range strings.Lines(string(out)) {
			if f := strings.Fields(line); len(f) > 2 && f[2] == want { // REF TYPE DIGEST …
				names = append(names, f[0])
			}
		}
		if !slices.Contains(names, image.String()) || slices.Contains(names, pinned) {
			continue
		}
		if _, err := ctr("tag", "--local", image.String(), pinned); err != nil {
			return fmt.Errorf("tagging image %s with its digest: %w", image, err)
		}
	}
	return nil
}
