package flannel

import (
	"context"
	"fmt"
	"net/http"
	"regexp"

	"github.com/mustermetal/muster/pkg/kubeapi"
)

var imageField = regexp.MustCompile(`(?m)^( +image: )(\S+)$`)

// KeepImages returns flannel's manifest with the images that its DaemonSet has, so that only Upgrader
// changes them, with a trial. The manifest's own images apply while flannel runs on no node, which
// lets a corrected lock file repair the first installation.
func KeepImages(ctx context.Context, api API, manifest []byte) ([]byte, error) {
	d, err := (&Upgrader{API: api}).read(ctx)
	switch s := d.state(); {
	case err != nil && !kubeapi.HasCode(err, http.StatusNotFound):
		return nil, err
	case s.Target != "" && !s.Restored: // applying these images could undo their rollback
		return nil, fmt.Errorf("the upgrade to %s must finish first", s.Target)
	case s.Target == "" && d.Status.NumberAvailable == 0:
		return manifest, nil
	}
	current := map[string]string{}
	for _, ref := range d.images() {
		current[componentOf(ref).Name] = ref
	}
	return imageField.ReplaceAllFunc(manifest, func(line []byte) []byte {
		field := imageField.FindStringSubmatch(string(line))
		if ref, found := current[componentOf(field[2]).Name]; found {
			return []byte(field[1] + ref)
		}
		return line
	}), nil
}
