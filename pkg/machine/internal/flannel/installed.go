package flannel

import (
	"context"
	"maps"
	"os"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/mustermetal/muster/pkg/kubeapi"
	"github.com/mustermetal/muster/pkg/member"
)

// Local reports the images of flannel's pod on this node.
type Local struct {
	// Plugin is flannel's CNI plugin. Each new pod rewrites it, so the API server is asked only then.
	Plugin  string
	Kubelet func() (api *kubeapi.API, node string, err error)

	written time.Time
	known   []member.Component
}

// Installed returns the images, or the last known ones if the API server does not respond.
func (l *Local) Installed(ctx context.Context) []member.Component {
	file, err := os.Stat(l.Plugin)
	if err != nil || file.ModTime().Equal(l.written) {
		return l.known
	}
	api, node, err := l.Kubelet()
	if err != nil {
		return l.known
	}
	pods, err := kubeapi.List[Pod](ctx, api, kubeapi.At(podsPath).Where("spec.nodeName", node))
	if err != nil || len(pods) == 0 {
		return l.known
	}
	l.written, l.known = file.ModTime(), nil
	for _, ref := range slices.Compact(slices.Sorted(maps.Values(pods[0].Spec.images()))) {
		l.known = append(l.known, componentOf(ref))
	}
	return l.known
}

// componentOf parses an image reference. The pins of flannel's images are named after their repositories.
func componentOf(ref string) (c member.Component) {
	ref, c.SHA256, _ = strings.Cut(ref, "@sha256:")
	c.Name, c.Version, _ = strings.Cut(path.Base(ref), ":")
	return c
}
