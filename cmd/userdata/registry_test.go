package main

import (
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-containerregistry/pkg/name"
	"github.com/google/go-containerregistry/pkg/registry"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/random"
	"github.com/google/go-containerregistry/pkg/v1/remote"

	"github.com/mustermetal/muster/pkg/cluster"
)

// redirected sends every request to one server, whatever host it is for.
type redirected struct{ to *url.URL }

func (r redirected) RoundTrip(request *http.Request) (*http.Response, error) {
	request = request.Clone(request.Context())
	request.URL.Scheme, request.URL.Host = r.to.Scheme, r.to.Host
	return http.DefaultTransport.RoundTrip(request)
}

// imageRegistry stands for all registries; it has the image for these architectures.
func imageRegistry(t *testing.T, image string, arches ...string) (source, v1.ImageIndex) {
	t.Helper()
	t.Setenv("DOCKER_CONFIG", t.TempDir()) // no logins of whoever runs the test
	server := httptest.NewServer(registry.New(registry.Logger(log.New(io.Discard, "", 0))))
	t.Cleanup(server.Close)
	at, err := url.Parse(server.URL)
	if err != nil {
		t.Fatal(err)
	}
	from := newSource("")
	from.http.Transport = redirected{at}
	list := randomImage(t, arches...)
	ref, err := name.ParseReference(image)
	if err == nil {
		err = remote.WriteIndex(ref, list, remote.WithTransport(from.http.Transport))
	}
	if err != nil {
		t.Fatal(err)
	}
	return from, list
}

// randomImage has one layer for each architecture.
func randomImage(t *testing.T, arches ...string) v1.ImageIndex {
	t.Helper()
	list := v1.ImageIndex(empty.Index)
	for _, arch := range arches {
		one, err := random.Image(10, 1)
		if err != nil {
			t.Fatal(err)
		}
		list = mutate.AppendManifests(list, mutate.IndexAddendum{Add: one, Descriptor: v1.Descriptor{Platform: &v1.Platform{OS: "linux", Architecture: arch}}})
	}
	return list
}

// flannelArtifact is what the lock file of a cluster with flannel wants of its daemon.
func flannelArtifact(t *testing.T) cluster.Artifact {
	t.Helper()
	daemon, _ := cluster.FlannelImages()
	for _, a := range (cluster.Spec{Network: cluster.Network{PodNetwork: cluster.PodNetworkFlannel}}).Wanted() {
		if a.Name == daemon.Pin {
			return a
		}
	}
	t.Fatal("no image of flannel is wanted")
	return cluster.Artifact{}
}

// TestImageDigest: the digest is that of the list of architectures, from the registry and
// from a file alike.
func TestImageDigest(t *testing.T) {
	a := flannelArtifact(t)
	from, list := imageRegistry(t, a.Image, "amd64", "arm64")
	sum, err := list.Digest()
	if err != nil {
		t.Fatal(err)
	}
	manifest, err := list.RawManifest()
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	file := filepath.Join(dir, strings.TrimPrefix(a.URLs[0], "https://"))
	if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(file, manifest, 0o600); err != nil {
		t.Fatal(err)
	}
	for where, source := range map[string]source{"registry": from, "file": newSource(dir)} {
		for _, arch := range []string{"amd64", "arm64"} {
			r := resolution{source: source, artifact: a, arch: arch}
			got, err := r.resolve(t.Context())
			if want := (cluster.Digest{SHA256: sum.Hex, Size: int64(len(manifest))}); err != nil || got != want {
				t.Errorf("%s, %s: %+v (%v), expected %+v", where, arch, got, err, want)
			}
		}
	}
}

func TestImageDigestFaults(t *testing.T) {
	a := flannelArtifact(t)
	from, list := imageRegistry(t, a.Image, "amd64")
	sum, err := list.Digest()
	if err != nil {
		t.Fatal(err)
	}
	other := a
	other.Image = strings.Replace(a.Image, ":v", ":v9", 1)
	page := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "<html>") }))
	t.Cleanup(page.Close)
	mirror := a
	mirror.URLs = []string{page.URL + "/manifest"}
	for name, tt := range map[string]struct {
		resolution
		want string
	}{
		"another architecture": {resolution{source: from, artifact: a, arch: "arm64"}, "has no image for linux/arm64"},
		"a changed release":    {resolution{source: from, artifact: a, arch: "amd64", pinned: cluster.Digest{SHA256: "0", Size: 1}}, "now has " + sum.Hex},
		"no such tag":          {resolution{source: from, artifact: other, arch: "amd64"}, other.Image + ": "},
		"an error page":        {resolution{source: newSource(""), artifact: mirror, arch: "amd64"}, "is not a multi-architecture image index"},
	} {
		if _, err := tt.resolve(t.Context()); err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%s: %v, expected %q", name, err, tt.want)
		}
	}
}

// TestListNamesImages: a mirror of files cannot hold them, but whoever makes one needs their
// names.
func TestListNamesImages(t *testing.T) {
	b := newBench(t)
	b.write("cluster.yaml", strings.Replace(strings.ReplaceAll(lockedSpec, "@MIRROR@", b.server.URL), "  kubernetes:", "  network: {podNetwork: flannel}\n  kubernetes:", 1))
	code, stdout, stderr := b.userdata("lock", "--list")
	for _, i := range (cluster.Network{PodNetwork: cluster.PodNetworkFlannel}).Images() {
		if code != 0 || !strings.Contains(stderr, "skipping container image "+i.String()+": --list prints only file URLs\n") || strings.Contains(stdout, i.Repository) {
			t.Errorf("code %d, %s; listed:\n%s\nsaid:\n%s", code, i, stdout, stderr)
		}
	}
}
