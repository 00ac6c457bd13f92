package images

import (
	"context"
	"path/filepath"
	"slices"
	"strings"

	"github.com/mustermetal/muster/images/oci"
)

// NextContainerd is the version to which tests upgrade containerd. It has the default version's sources
// and another stamp, so it is only linked.
const NextContainerd = "v2.3.9"

// EnsureNextContainerd builds NextContainerd unless it is cached, and returns the directory of its programs.
func EnsureNextContainerd(ctx context.Context, o Options) (string, error) {
	b, err := newBuilder(o)
	if err != nil {
		return "", err
	}
	c := componentList[slices.IndexFunc(componentList, func(c component) bool { return c.name == "containerd" })]
	c.stamps = []string{strings.TrimSuffix(c.stamps[0], c.version) + NextContainerd}
	dir, err := b.extra(ctx, "containerd_"+NextContainerd, []component{c}, "", func(string) ([]oci.Image, error) { return nil, nil })
	return filepath.Join(dir, "bin"), err
}
