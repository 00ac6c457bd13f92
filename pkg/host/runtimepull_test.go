package host

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/google/go-containerregistry/pkg/name"
	"github.com/google/go-containerregistry/pkg/registry"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/random"
	"github.com/google/go-containerregistry/pkg/v1/remote"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/test/corporate"
)

func TestRuntimeTrialPulls(t *testing.T) {
	const always, lost = 99, "the new containerd cannot pull"
	for name, c := range map[string]struct {
		before, after int  // pulls that fail with the previous and the new containerd
		onePlatform   bool // is in the mirror
		want          string
	}{
		"both can pull":                {},
		"an air-gapped site":           {before: always, after: always},
		"the registry fails briefly":   {after: trialPulls - 1},
		"only the previous one can":    {after: always, want: lost},
		"likewise with a small mirror": {after: always, onePlatform: true, want: lost},
	} {
		n := newRuntimeNode(t)
		run, old := n.host.Run, n.programs()["/usr/local/bin/containerd"]
		failures := map[bool]int{true: c.before, false: c.after}
		n.host.Run = func(ctx context.Context, program string, args ...string) ([]byte, error) {
			if !slices.Contains(args, "pull") {
				return run(ctx, program, args...)
			}
			previous := n.programs()["/usr/local/bin/containerd"] == old
			if failures[previous]--; failures[previous] >= 0 || c.onePlatform && slices.Contains(args, foreignPlatform) {
				return nil, errors.New("failed to copy")
			}
			return nil, nil
		}
		synctest.Test(t, func(t *testing.T) {
			if err := (&Runtime{Host: n.host, Trial: n}).Upgrade(t.Context(), func(string) {}); err != nil {
				t.Fatal(err)
			}
		})
		if got, back := n.plan().Failure, n.programs()["/usr/local/bin/containerd"] == old; !strings.HasPrefix(got, c.want) || back != (c.want != "") {
			t.Errorf("%s: got %q, want %q; rolled back: %t", name, got, c.want, back)
		}
	}
}

// The node has the pause image, and the trial must still download a blob every time.
func TestRealContainerdDownloadsInTrial(t *testing.T) {
	cache, _ := os.UserCacheDir()
	found, _ := filepath.Glob(filepath.Join(cache, "muster/components-*/bin/containerd"))
	if len(found) == 0 {
		t.Skip("no containerd; make e2e builds one")
	}
	if !corporate.Isolated(t) {
		return
	}
	must := func(err error) {
		if t.Helper(); err != nil {
			t.Fatal(err)
		}
	}
	var refuseBlobs atomic.Bool
	l, images := corporate.Listen(t, 0), registry.New(registry.Logger(log.New(io.Discard, "", 0)))
	corporate.Serve(t, l, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if refuseBlobs.Load() && strings.Contains(r.URL.Path, "/blobs/") {
			w.WriteHeader(http.StatusForbidden)
			return
		}
		images.ServeHTTP(w, r)
	}))
	pause, index := l.Addr().String()+"/pause:1", v1.ImageIndex(empty.Index)
	for _, arch := range []string{runtime.GOARCH, filepath.Base(foreignPlatform)} {
		image, errImage := random.Image(100, 1)
		config, errConfig := image.ConfigFile()
		config.OS, config.Architecture = "linux", arch
		image, errMutate := mutate.ConfigFile(image, config)
		must(errors.Join(errImage, errConfig, errMutate))
		index = mutate.AppendManifests(index, mutate.IndexAddendum{Add: image, Descriptor: v1.Descriptor{Platform: config.Platform()}})
	}
	ref, err := name.ParseReference(pause)
	must(errors.Join(err, remote.WriteIndex(ref, index)))

	prefix := layout.Prefix(filepath.Dir(filepath.Dir(found[len(found)-1])))
	d := &daemon{t: t, program: prefix.Bin() + "/containerd"}
	defer d.stop()
	h := &Host{Root: "/", Arch: runtime.GOARCH, Prefix: prefix, Units: d, Run: Run, Write: os.WriteFile, Log: slog.Default()}
	h.Cluster.Spec.Registries = []cluster.Registry{{Name: l.Addr().String(), PlainHTTP: true}}
	containers := Containers{prefix, Run, "/"}
	must(h.startContainerd(t.Context(), pause))
	must(containers.pull(t.Context(), pause))

	must((&Runtime{Host: h}).pullTrial(t.Context(), []cluster.Pin{{Name: "containerd"}})(t.Context()))
	if left, err := containers.ctr(t.Context(), "namespaces", "list", "--quiet"); err != nil || strings.Contains(string(left), trialNamespace) {
		t.Errorf("left behind: %s, %v", left, err)
	}
	refuseBlobs.Store(true)
	must(containers.pull(t.Context(), pause)) // a plain pull notices nothing
	err = h.pullAndRemove(t.Context(), sandboxPullTimeout, pause, []string{"--platform", "linux/" + h.Arch, "--platform", foreignPlatform})
	if !strings.Contains(fmt.Sprint(err), "403") {
		t.Errorf("with a registry that refuses blobs: %v", err)
	}
}
