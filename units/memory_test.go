package units_test

import (
	"strings"
	"testing"

	"github.com/mustermetal/muster/pkg/layout"
)

// What runs always and listens has a limit to its memory: else the kernel would end
// pods in its place, since it prefers them.
func TestMemoryIsBounded(t *testing.T) {
	for _, name := range []string{layout.UnitAgent, layout.UnitDirectory, layout.UnitAnnounce, layout.UnitBalancer} {
		text := all(t)[name]
		if !strings.Contains(text, "\nOOMScoreAdjust=-") || !strings.Contains(text, "\nMemoryMax=") {
			t.Errorf("%s is spared by the kernel and has no MemoryMax=", name)
		}
		if !strings.Contains(text, "\nRestart=") {
			t.Errorf("%s does not start again after it reached its limit", name)
		}
	}
}
