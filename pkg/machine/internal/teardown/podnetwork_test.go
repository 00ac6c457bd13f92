package teardown

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/mustermetal/muster/pkg/layout"
)

func TestResetRemovesPodNetworkFiles(t *testing.T) {
	kept := map[string]bool{
		"/etc/cni/net.d/10-calico.conflist":  false,
		"/etc/cni/net.d/calico-kubeconfig":   false,
		"/var/lib/calico/nodename":           false,
		"/etc/cni/net.d/10-flannel.conflist": false,
		"/etc/cni/net.d/20-site.conflist":    true,
		"/opt/cni/bin/calico":                true,
		layout.Journal:                       false,
	}
	r := Reset{Root: t.TempDir(), Units: stoppedUnits{}}
	for name := range kept {
		if err := errors.Join(os.MkdirAll(filepath.Dir(r.path(name)), 0o700), os.WriteFile(r.path(name), nil, 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	if paths, err := r.pathsToRemove(); err != nil || !slices.Contains(paths, "/etc/cni/net.d/calico-kubeconfig") {
		t.Errorf("the dry run checks %q, %v; want Calico's kubeconfig among them", paths, err)
	}
	if err := ClearDisk(t.Context(), r); err != nil {
		t.Fatal(err)
	}
	for name, want := range kept {
		if got := r.exists(name); got != want {
			t.Errorf("%s exists: %t, want %t", name, got, want)
		}
	}
}
