package status

import (
	"errors"
	"strings"
	"testing"
	"time"
)

func TestDeletionDecides(t *testing.T) {
	for _, c := range []struct {
		name  string
		d     deletion
		back  bool
		waits string
	}{
		{"just now", deletion{For: time.Second}, false, "node w2 to be recreated"},
		{"for a while", deletion{For: recreateDelay}, true, "node w2 to be recreated"},
		{"removed", deletion{For: time.Hour, Removed: true}, false, "an operator to reset this server, which was removed"},
		{"membership unknown", deletion{For: time.Hour, Unknown: errors.New("no answer")}, false, "a control plane to confirm"},
	} {
		back, waits := c.d.decide("w2")
		if back != c.back || !strings.HasPrefix(waits, c.waits) {
			t.Errorf("%s: recreate %t, waits for %q", c.name, back, waits)
		}
	}
}
