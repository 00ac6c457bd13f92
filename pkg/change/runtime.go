package change

import (
	"cmp"
	"fmt"
	"reflect"
	"strings"

	"github.com/mustermetal/muster/pkg/cluster"
)

// runtime lists each changed pin on one line, instead of one line for each URL and digest.
func (d *differ) runtime(was, is []cluster.Pin) {
	add := func(old, next cluster.Pin) {
		d.changes = append(d.changes, Change{Path: "runtime[" + cmp.Or(old.Name, next.Name) + "]", Old: pinText(old, next), New: pinText(next, old), Effect: Apply, Why: rules["runtime[]"].why})
	}
	for _, next := range is {
		if old, _ := (cluster.Lock{Artifacts: was}).Find(next.Name); !reflect.DeepEqual(old, next) {
			add(old, next)
		}
	}
	for _, old := range was {
		if _, kept := (cluster.Lock{Artifacts: is}).Find(old.Name); !kept {
			add(old, cluster.Pin{})
		}
	}
}

// pinText shows as much of a pin as distinguishes it from the other one.
func pinText(p, other cluster.Pin) string {
	switch {
	case p.Version != other.Version:
		return p.Version
	case p.AMD64 != other.AMD64 || p.ARM64 != other.ARM64:
		return fmt.Sprintf("%s (sha256 %s)", p.Version, strings.TrimSpace(fmt.Sprintf("%.12s %.12s", p.AMD64.SHA256, p.ARM64.SHA256)))
	}
	return p.Version + " from " + strings.Join(p.URLs, " ")
}

// selectsRuntime reports whether bootstrap apply turns a path of the cluster file or lock file into a runtime pin.
func selectsRuntime(path string) bool {
	if key, ok := strings.CutPrefix(path, "spec.artifacts.versions."); ok {
		return key != "agent"
	}
	rest, locked := strings.CutPrefix(path, "lock[")
	name, _, changed := strings.Cut(rest, "].")
	return locked && changed && cluster.Pin{Name: name}.IsRuntime()
}
