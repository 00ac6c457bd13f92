package teardown

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/machine/internal/hostfirewall"
)

type stoppedUnits struct{ ResetUnits }

func (stoppedUnits) Stop(context.Context, string) error { return nil }

func TestFailingHostFirewallLeavesNoKeys(t *testing.T) {
	r := Reset{Root: t.TempDir(), Units: stoppedUnits{}}
	if err := os.MkdirAll(filepath.Join(r.Root, layout.PKI), 0o700); err != nil {
		t.Fatal(err)
	}
	broken := errors.New("ufw is broken")
	remains := Remains{reset: r, hostRules: []hostfirewall.Command{{"ufw", "reload"}}}
	err := remains.clearHost(t.Context(), func(context.Context, string, ...string) ([]byte, error) { return nil, broken })
	if !errors.Is(err, broken) || r.exists(layout.PKI) {
		t.Errorf("error %v; the keys exist: %t", err, r.exists(layout.PKI))
	}
}
