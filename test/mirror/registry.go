package mirror

import (
	"context"
	"io"
	"log"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/google/go-containerregistry/pkg/name"
	"github.com/google/go-containerregistry/pkg/registry"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/layout"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/random"
	"github.com/google/go-containerregistry/pkg/v1/remote"

	"github.com/mustermetal/muster/images"
	"github.com/mustermetal/muster/test/rig/machine"
)

// Registry serves the container images of the test servers on loopback until the test ends,
// and returns what userdata lock --registry takes.
func Registry(t *testing.T, o images.Options) string {
	t.Helper()
	t.Setenv("DOCKER_CONFIG", t.TempDir()) // no logins of whoever runs the test
	archives, err := images.Archives(t.Context(), o)
	if err != nil {
		t.Fatal(err)
	}
	server := httptest.NewServer(registry.New(registry.Logger(log.New(io.Discard, "", 0)), registry.WithBlobHandler(registry.NewDiskBlobHandler(t.TempDir()))))
	t.Cleanup(server.Close)
	host := strings.TrimPrefix(server.URL, "http://")
	for _, archive := range archives {
		if err := push(t.Context(), host, archive, t.TempDir()); err != nil {
			t.Fatalf("pushing %s: %v", archive, err)
		}
	}
	return host
}

// push gives an image another architecture beside its own, as published ones have.
func push(ctx context.Context, host, archive, dir string) error {
	if _, err := machine.Output(ctx, "tar", "-C", dir, "-xf", archive); err != nil {
		return err
	}
	list, err := layout.ImageIndexFromPath(dir)
	if err != nil {
		return err
	}
	entries, err := list.IndexManifest()
	if err != nil {
		return err
	}
	ref, err := name.ParseReference(host + "/" + entries.Manifests[0].Annotations["io.containerd.image.name"])
	if err != nil {
		return err
	}
	other, err := random.Image(10, 1)
	if err != nil {
		return err
	}
	list = mutate.AppendManifests(list, mutate.IndexAddendum{Add: other, Descriptor: v1.Descriptor{Platform: &v1.Platform{OS: "linux", Architecture: "s390x"}}})
	return remote.WriteIndex(ref, list, remote.WithContext(ctx))
}
