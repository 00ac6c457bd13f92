package teardown

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/mustermetal/muster/pkg/host"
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

func TestResetRemovesRegistryPasswords(t *testing.T) {
	const ours, theirs = "/etc/containerd/certs.d/a.example.net/hosts.toml", "/etc/containerd/certs.d/b.example.net/hosts.toml"
	r := Reset{Root: t.TempDir(), Units: stoppedUnits{}}
	for name, text := range map[string]string{ours: "# Written by muster from spec.registries.\n", theirs: "# Mine.\n", layout.Journal: ""} {
		if err := errors.Join(os.MkdirAll(filepath.Dir(r.path(name)), 0o700), os.WriteFile(r.path(name), []byte(text), 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	if got := host.RegistryFiles(r.Root); !slices.Equal(got, []string{ours}) {
		t.Errorf("the dry run lists %q", got)
	}
	if err := ClearDisk(t.Context(), r); err != nil || r.exists(ours) || !r.exists(theirs) {
		t.Errorf("error %v; muster's file exists: %t; the user's file exists: %t", err, r.exists(ours), r.exists(theirs))
	}
}
