package bootstrap

import (
	"strings"
	"testing"
	"time"

	"github.com/mustermetal/muster/pkg/member"
)

// Of more eligible servers than there are places those behind different switches
// become control planes, whoever leads, and the others say what they are.
func TestControlPlanesSpread(t *testing.T) {
	for _, switches := range []string{"aaabc", "bcaaa", "aabbc", "abcab", "aaaaa", "-aab-"} {
		t.Run(switches, func(t *testing.T) {
			inWorld(t, 5, 0, func(t *testing.T, w *world) {
				w.cluster.Spec.Servers.ControlPlanes = 3
				names := []string{"cp1", "cp2", "cp3", "cp4", "cp5"}
				for i, name := range names {
					w.named(name).device.Switch = strings.Trim(switches[i:i+1], "-")
				}
				w.boot(names...)
				w.formed(5*time.Minute, names...)
				load, planes := map[string]int{}, 0
				for _, name := range names {
					if w.status(name).Role == member.ControlPlane {
						planes++
						load[w.named(name).device.Switch]++
					}
				}
				if planes != 3 {
					t.Errorf("%d control planes", planes)
				}
				if different := map[string]int{"aaabc": 3, "bcaaa": 3, "aabbc": 3, "abcab": 3, "aaaaa": 1}[switches]; different > 0 && len(load) != different {
					t.Errorf("control planes are behind %v", load)
				}
			})
		})
	}
}
