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
		{"just now", deletion{For: time.Second}, false, "its node w2 to be created again"},
		{"for a while", deletion{For: deletedFor}, true, "its node w2 to be created again"},
		{"removed", deletion{For: time.Hour, Removed: true}, false, "nothing: this server was removed"},
		{"nobody says", deletion{For: time.Hour, Unknown: errors.New("no answer")}, false, "a control plane to say"},
	} {
		back, waits := c.d.decide("w2")
		if back != c.back || !strings.HasPrefix(waits, c.waits) {
			t.Errorf("%s: back %t, waits for %q", c.name, back, waits)
		}
	}
}
