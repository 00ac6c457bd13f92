package main

import (
	"archive/tar"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"log"
	"net/http/httptest"
	"os"
	"path"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-containerregistry/pkg/name"
	"github.com/google/go-containerregistry/pkg/registry"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/remote"

	"github.com/mustermetal/muster/pkg/cli"
	"github.com/mustermetal/muster/pkg/cluster"
)

// airGap is a cluster with add-ons, a mirror whose kubeadm lists two images, and a registry.
type airGap struct {
	*bench
	spec, registry string
	pushed         map[string]v1.ImageIndex
}

func newAirGap(t *testing.T) *airGap {
	t.Setenv("DOCKER_CONFIG", t.TempDir())
	server := httptest.NewServer(registry.New(registry.Logger(log.New(io.Discard, "", 0))))
	t.Cleanup(server.Close)
	g := &airGap{bench: newBench(t), registry: strings.TrimPrefix(server.URL, "http://"), pushed: map[string]v1.ImageIndex{}}
	kubeadm := "/dl.k8s.io/release/v1.36.3/bin/linux/" + runtime.GOARCH + "/kubeadm"
	g.files[kubeadm] = "#!/bin/sh\necho $7/kube-apiserver:$5 $7/pause:3\n"
	g.files[kubeadm+".sha256"] = fmt.Sprintf("%x", sha256.Sum256([]byte(g.files[kubeadm])))
	for _, image := range []string{"registry.k8s.io/kube-apiserver:v1.36.3", "registry.k8s.io/pause:3", "docker.io/library/nginx:1", "quay.io/tool:2"} {
		g.push(image, "amd64", "arm64")
	}
	g.files["/tool.yaml"] = "spec: {initContainers: [{image: 'quay.io/tool:2@" + g.digest("quay.io/tool:2") + "'}]}\n"
	g.spec = strings.ReplaceAll(lockedSpec, "@MIRROR@", g.server.URL) + fmt.Sprintf(`  addons:
    - {name: tool, url: "%s/tool.yaml", sha256: "%x"}
    - {name: web, inline: "{apiVersion: v1, kind: Pod, metadata: {name: web}, spec: {containers: [{image: 'nginx:1'}]}}"}
`, g.server.URL, sha256.Sum256([]byte(g.files["/tool.yaml"])))
	g.write("cluster.yaml", g.spec)
	return g
}

func (g *airGap) push(image string, arches ...string) {
	g.t.Helper()
	g.pushed[image] = randomImage(g.t, arches...)
	ref, err := name.ParseReference(g.registry + "/" + image)
	if err == nil {
		err = remote.WriteIndex(ref, g.pushed[image])
	}
	if err != nil {
		g.t.Fatal(err)
	}
}

func (g *airGap) digest(image string) string {
	sum, _ := g.pushed[image].Digest()
	return sum.String()
}

func (g *airGap) expect(want int, says string, args ...string) {
	g.t.Helper()
	if args[0] == "lock" {
		args = append(args, "--registry", g.registry)
	}
	if code, stdout, stderr := g.userdata(args...); code != want || !strings.Contains(stdout+stderr, says) {
		g.t.Fatalf("%v: exit code %d, want %d and %q:\n%s%s", args, code, want, says, stdout, stderr)
	}
}

// archive reads that of an architecture, and compares it with its pin.
func (g *airGap) archive(arch string) (file string, names map[string]string, blobs int) {
	g.t.Helper()
	text, _ := os.ReadFile(filepath.Join(g.dir, "cluster.lock.yaml"))
	lock, problems := cluster.ParseLock("lock", text)
	pin, ok := lock.Find(cluster.AllImages)
	if !ok || len(problems) > 0 {
		g.t.Fatalf("%v in\n%s", problems, text)
	}
	file = filepath.Join(g.dir, strings.ReplaceAll(path.Base(pin.URLs[0]), "ARCH", arch))
	data, err := os.ReadFile(file)
	if want := (cluster.Digest{SHA256: fmt.Sprintf("%x", sha256.Sum256(data)), Size: int64(len(data))}); err != nil || pin.For(arch) != want {
		g.t.Fatalf("%s is %+v (%v), pinned as %+v", file, want, err, pin)
	}
	names = map[string]string{}
	for r := tar.NewReader(strings.NewReader(string(data))); ; {
		switch h, err := r.Next(); {
		case errors.Is(err, io.EOF):
			return file, names, blobs
		case err != nil:
			g.t.Fatal(err)
		case h.Name == "index.json":
			index, _ := v1.ParseIndexManifest(r)
			for _, m := range index.Manifests {
				names[m.Annotations["io.containerd.image.name"]] = m.Digest.String()
			}
		case path.Dir(h.Name) == "blobs/sha256":
			blobs++
		}
	}
}

func TestLockImages(t *testing.T) {
	g := newAirGap(t)
	g.expect(0, "4 images", "lock", "--images")
	want := map[string]string{}
	for image := range g.pushed {
		repository, _, _ := strings.Cut(image, ":")
		want[image], want[repository+"@"+g.digest(image)] = g.digest(image), g.digest(image)
	}
	delete(want, "quay.io/tool:2") // the kubelet asks for it by its digest
	file, names, blobs := g.archive("arm64")
	if diff := cmp.Diff(want, names); diff != "" || blobs != 4*4 {
		t.Errorf("%d blobs, want a list, a manifest, a configuration and a layer of each image; names (-want +got):\n%s", blobs, diff)
	}
	g.expect(0, "", "check")

	// A tag moves, and the archive is gone: nothing changes, and it comes back as it was.
	g.push("docker.io/library/nginx:1", "amd64", "arm64")
	if err := os.Remove(file); err != nil {
		t.Fatal(err)
	}
	g.expect(0, "is up to date", "lock", "--check")
	g.expect(0, "is up to date", "lock")
	g.expect(0, "is up to date", "lock", "--images")
	g.archive("arm64")

	g.write("cluster.yaml", strings.Replace(g.spec, "v1.36.3}", "v1.36.3, imageRepository: example.net/k8s}", 1))
	g.expect(cli.Data, `but not "example.net/k8s/kube-apiserver:v1.36.3"`, "check")
	g.write("cluster.yaml", strings.Replace(g.spec, "nginx:1", "nginx", 1))
	g.expect(cli.Data, `pins container images, but not "nginx", which web needs`, "check")
	g.expect(cli.Failed, "web: nginx: ", "lock")
	g.push("docker.io/library/nginx:latest", "amd64")
	g.expect(cli.Data, "is stale", "lock", "--check")
	g.expect(cli.Data, "nginx: no image for linux/arm64", "lock")
	g.push("docker.io/library/nginx:latest", "amd64", "arm64")
	g.expect(0, `because its tag is "latest"`, "lock")
	if _, names, _ := g.archive("amd64"); names["docker.io/library/nginx:latest"] == "" || names["docker.io/library/nginx:1"] != "" {
		t.Errorf("the archive has %v", names)
	}

	g.files["/tool.yaml"] += "# another\n"
	t.Setenv("XDG_CACHE_HOME", t.TempDir())
	g.expect(cli.Data, "listing the images of add-on tool: MIRROR/tool.yaml has sha256 ", "lock")
}
