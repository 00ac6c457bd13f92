package host

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/mustermetal/muster/pkg/artifact"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/plan"
)

// versioned is a server with Kubernetes v1.36.3 and a mirror with later versions.
type versioned struct {
	*testing.T
	Versions
	machine *machine
	mirror  string
	images  []string // that containerd has
	archive []string // that an import brings
	did     []string
}

func newVersioned(t *testing.T) *versioned {
	h, m := setUp(t)
	v := &versioned{T: t, machine: m, mirror: t.TempDir(), images: []string{"r/pause:3.10.2"}}
	h.Arch, h.Run = "amd64", v.run
	v.Versions = Versions{Host: h, Files: &artifact.Store{Dir: m.path(layout.Versions), Arch: "amd64", HTTP: http.DefaultClient, Free: h.Free, Now: time.Now, Log: slog.New(slog.DiscardHandler)}}
	v.install("v1.36.3")
	return v
}

// install is what an upgrade does in the end.
func (v *versioned) install(version string) {
	for _, name := range cluster.KubernetesPrograms {
		v.machine.lay(layout.Local.Bin()+"/"+name, name+" "+version)
	}
}

// run answers as programs do whose content is their name and version.
func (v *versioned) run(_ context.Context, name string, args ...string) ([]byte, error) {
	switch line := filepath.Base(name) + " " + strings.Join(args, " "); {
	case line == "kubelet --version":
		data, err := os.ReadFile(v.path(name))
		return []byte(strings.Replace(string(data), "kubelet", "Kubernetes", 1)), err
	case strings.HasPrefix(line, "kubeadm config images list"):
		data, err := os.ReadFile(v.path(name))
		version := args[len(args)-1]
		if string(data) != "kubeadm "+version {
			return nil, fmt.Errorf("%s is %q, asked for %s", name, data, version)
		}
		return []byte(strings.ReplaceAll("r/kube-apiserver:V r/kube-proxy:V r/etcd:3.7 r/pause:3.10.2", "V", version)), err
	case strings.Contains(line, "images list"):
		return []byte(strings.Join(v.images, "\n")), nil
	case strings.Contains(line, "images import"):
		v.did, v.images = append(v.did, "import"), append(v.images, v.archive...)
	case strings.Contains(line, " pull "):
		v.did, v.images = append(v.did, filepath.Base(name)+" pull "+args[len(args)-1]), append(v.images, args[len(args)-1])
	default:
		return nil, fmt.Errorf("no such program: %s", line)
	}
	return nil, nil
}

// order is one of a version that lies on the mirror.
func (v *versioned) order(version string, others ...string) plan.Upgrade {
	u := plan.Upgrade{Version: version}
	for _, name := range append(slices.Clone(cluster.KubernetesPrograms), others...) {
		file, text := filepath.Join(v.mirror, name+version), name+" "+version
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			v.Fatal(err)
		}
		u.Pins = append(u.Pins, cluster.Pin{Name: name, Version: version, URLs: []string{"file://" + file}, AMD64: digest(text)})
	}
	return u
}

// there is what lies in layout.Versions: links to one file are named once, by their path.
func (v *versioned) there() (names []string) {
	for _, p := range below(v.T, v.path(layout.Versions)) {
		if rel, _ := filepath.Rel(v.path(layout.Versions), p); len(rel) < 40 && strings.Contains(rel, "/") {
			names = append(names, rel)
		}
	}
	return names
}

func programsOf(versions ...string) (names []string) {
	for _, version := range versions {
		for _, name := range cluster.KubernetesPrograms {
			names = append(names, version+"/"+name)
		}
	}
	return names
}

// TestVersions goes through two upgrades: what nobody needs goes.
func TestVersions(t *testing.T) {
	v := newVersioned(t)
	fetch := func(u plan.Upgrade, want ...string) {
		t.Helper()
		for range 2 { // the second time changes nothing
			if err := v.Fetch(t.Context(), u); err != nil {
				t.Fatal(err)
			}
			if diff := cmp.Diff(want, v.there()); diff != "" {
				t.Errorf("%s (-want +got)\n%s", u.Version, diff)
			}
		}
	}
	fetch(v.order("v1.36.7"), programsOf("v1.36.7")...)
	if diff := cmp.Diff([]string{"ctr pull r/kube-proxy:v1.36.7"}, v.did); diff != "" {
		t.Errorf("a worker (-want +got)\n%s", diff)
	}
	fetch(v.order("v1.36.8"), programsOf("v1.36.8")...) // another one instead
	fetch(v.order("v1.37.1"), programsOf("v1.37.1")...)

	data, err := os.ReadFile(v.path(layout.Versions + "/v1.37.1/kubelet"))
	info, err2 := os.Stat(v.path(layout.Versions + "/v1.37.1/kubelet"))
	if err != nil || err2 != nil || string(data) != "kubelet v1.37.1" || info.Mode().Perm() != 0o700 {
		t.Errorf("the new kubelet is %q %v (%v, %v)", data, info.Mode(), err, err2)
	}
}

// TestVersionImages: archives of the order come first, and only what they lack is pulled.
func TestVersionImages(t *testing.T) {
	v := newVersioned(t)
	v.machine.lay(layout.APIServer, "")
	v.machine.lay(layout.Local.Bin()+"/crictl", "")
	v.archive = []string{"r/kube-apiserver:v1.36.8", "r/kube-proxy:v1.36.8"}
	u := v.order("v1.36.8", "images-site")
	for range 2 {
		if err := v.Fetch(t.Context(), u); err != nil {
			t.Fatal(err)
		}
		if diff := cmp.Diff([]string{"import", "crictl pull r/etcd:3.7"}, v.did); diff != "" {
			t.Errorf("(-want +got)\n%s", diff)
		}
	}
}

// TestVersionsNeedRoom: nothing is written where it would not fit.
func TestVersionsNeedRoom(t *testing.T) {
	v := newVersioned(t)
	v.machine.free = room
	err := v.Fetch(t.Context(), v.order("v1.36.8"))
	if want := "/var/lib/muster/kubernetes has 64 MiB free, expected at least 64 to download Kubernetes v1.36.8; free up space or use a larger disk"; err == nil || err.Error() != want {
		t.Errorf("%v, want %s", err, want)
	}
	if v.exists(layout.Versions) {
		t.Error("something was written")
	}
	v.machine.free = room + 1<<20
	err = v.Fetch(t.Context(), v.order("v1.36.8"))
	if err == nil || !strings.Contains(err.Error(), "/var/lib/containerd has 65 MiB free, expected at least 1024 for the Kubernetes v1.36.8 images") {
		t.Error(err)
	}
}
