package systemd

import (
	"context"
	"testing"

	godbus "github.com/godbus/dbus/v5"
)

// refusingBus fails every stop job with a D-Bus error.
type refusingBus struct {
	bus
	name string
}

func (refusingBus) Connected() bool { return true }

func (b refusingBus) StopUnitContext(context.Context, string, string, chan<- string) (int, error) {
	return 0, godbus.Error{Name: b.name}
}

func TestStopIgnoresAUnitThatIsNotInstalled(t *testing.T) {
	for name, fails := range map[string]bool{"org.freedesktop.systemd1.NoSuchUnit": false, "org.freedesktop.DBus.Error.AccessDenied": true} {
		m := &Manager{conn: refusingBus{name: name}}
		if err := m.Stop(t.Context(), "muster-upgrade.service"); (err != nil) != fails {
			t.Errorf("%s: got %v", name, err)
		}
	}
}
