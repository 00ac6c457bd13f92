// Package images builds the disk of a test server the way users bake theirs:
// a Debian root, the Kubernetes artefacts, the agent laid in by `bootstrap bake`,
// and a containerd store that holds the control plane's images already, so that
// no registry is needed. Everything is built once, from pinned sources, and kept
// in a cache directory under a key of what it was made from.
//
// It may import anything below floor 3.
package images

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/mustermetal/muster/images/screen"
)

// Options says where to build and what to bake.
type Options struct {
	Cache  string    // directory of everything built; must be on a real file system, not overlay
	Agent  string    // the bootstrap binary to bake; empty gives a root without agent and units
	Source string    // root of the muster repository; empty: found from the working directory
	Log    io.Writer // progress
	// Artifacts is a directory of programs to bake instead of Kubernetes, as
	// `bootstrap bake --artifacts` takes it; then nothing is compiled, and the image
	// has no containerd store. Empty: Kubernetes.
	Artifacts string
}

// Image is what a test server boots from. Nothing may write to these
// directories: many servers share them.
type Image struct {
	Lower      []string `json:"lower"`      // lower directories of an overlay, top first
	Containerd string   `json:"containerd"` // a filled /var/lib/containerd: hard-link it, but copy *.db
}

// DefaultCache is the cache directory when MUSTER_CACHE (whose value is passed
// in) is not set: muster in the user's cache directory.
func DefaultCache(fromEnv string) (string, error) {
	if fromEnv != "" {
		return filepath.Abs(fromEnv)
	}
	dir, err := os.UserCacheDir()
	if err != nil {
		return "", fmt.Errorf("finding the cache directory: %w; set MUSTER_CACHE to a directory with 5 GB free", err)
	}
	return filepath.Join(dir, "muster"), nil
}

// Ensure builds whatever of the image is not in the cache yet. It needs root.
func Ensure(ctx context.Context, o Options) (Image, error) {
	b, err := newBuilder(o)
	if err != nil {
		return Image{}, err
	}
	if o.Artifacts != "" {
		debian, err := b.debian(ctx)
		if err != nil {
			return Image{}, err
		}
		return b.bakeOver(ctx, o, Image{Lower: []string{filepath.Join(debian, "root")}})
	}
	var debian, components, runc string
	group, groupCtx := errgroup.WithContext(ctx)
	group.Go(func() (err error) {
		debian, components, err = b.debianAndComponents(groupCtx)
		return err
	})
	// The other builds start with downloads, which leave the processors idle.
	group.Go(func() (err error) {
		runc, err = b.runc(groupCtx)
		return err
	})
	if err := group.Wait(); err != nil {
		return Image{}, err
	}
	archives, err := b.allArchives(ctx, components, debian)
	if err != nil {
		return Image{}, err
	}
	server, err := b.server(ctx, components, runc, debian, archives...)
	if err != nil {
		return Image{}, err
	}
	image := Image{
		Lower:      []string{filepath.Join(server, "root"), filepath.Join(debian, "root")},
		Containerd: filepath.Join(server, "containerd"),
	}
	return b.bakeOver(ctx, o, image)
}

// Programs returns the directory with the Kubernetes and etcd binaries, and builds them if they are not in the cache.
func Programs(ctx context.Context, o Options) (string, error) {
	b, err := newBuilder(o)
	if err != nil {
		return "", err
	}
	components, err := b.components(ctx)
	return filepath.Join(components, "bin"), err
}

// Archives are the files of the container images in that store.
func Archives(ctx context.Context, o Options) ([]string, error) {
	b, err := newBuilder(o)
	if err != nil {
		return nil, err
	}
	debian, components, err := b.debianAndComponents(ctx)
	if err != nil {
		return nil, err
	}
	dirs, err := b.allArchives(ctx, components, debian)
	if err != nil {
		return nil, err
	}
	return archivesIn(dirs)
}

// allArchives are the directories that have them.
func (b *builder) allArchives(ctx context.Context, components, debian string) ([]string, error) {
	kubernetes, err := b.archives(ctx, components, debian)
	if err != nil {
		return nil, err
	}
	policies, err := b.networkPolicies(ctx)
	if err != nil {
		return nil, err
	}
	web, err := b.web(ctx)
	return []string{kubernetes, policies, web}, err
}

// debianAndComponents builds both at once: each spends part of its time on downloads.
func (b *builder) debianAndComponents(ctx context.Context) (debian, components string, err error) {
	both, ctx := errgroup.WithContext(ctx)
	both.Go(func() (err error) {
		debian, err = b.debian(ctx)
		return err
	})
	both.Go(func() (err error) {
		components, err = b.components(ctx)
		return err
	})
	err = both.Wait()
	return debian, components, err
}

// bakeOver bakes what the options name over an image.
func (b *builder) bakeOver(ctx context.Context, o Options, image Image) (Image, error) {
	if o.Agent == "" {
		return image, nil
	}
	baked, err := b.bake(ctx, o.Agent, o.Artifacts, image.Lower)
	if err != nil {
		return Image{}, err
	}
	image.Lower = append([]string{filepath.Join(baked, "root")}, image.Lower...)
	return image, nil
}

// builder holds what every step needs.
type builder struct {
	cache  cache
	screen *screen.Screen // the cache logs to it, too
	source string
	arch   string // as Go and Debian call it
}

func newBuilder(o Options) (*builder, error) {
	if os.Geteuid() != 0 {
		return nil, errors.New("building the server root file system requires root privileges, to preserve file ownership and for containerd's mounts; run with sudo")
	}
	for _, need := range []struct{ program, pkg string }{{"mmdebstrap", "mmdebstrap"}, {"unshare", "util-linux"}, {"mount", "mount"}} {
		if _, err := exec.LookPath(need.program); err != nil {
			return nil, fmt.Errorf("%s is missing; run apt-get install %s (make e2e and make demo install it)", need.program, need.pkg)
		}
	}
	if o.Cache == "" {
		return nil, errors.New("no cache directory specified")
	}
	dir, err := filepath.Abs(o.Cache)
	if err != nil {
		return nil, err
	}
	if strings.ContainsAny(dir, ":,\\") {
		return nil, fmt.Errorf("the cache directory %q contains a mount option separator (: , or \\); set MUSTER_CACHE to another directory", dir)
	}
	source := o.Source
	if source == "" {
		if source, err = findSource(); err != nil {
			return nil, err
		}
	}
	if o.Log == nil {
		o.Log = io.Discard
	}
	s := screen.New(o.Log)
	return &builder{cache: cache{dir: dir, log: s}, screen: s, source: source, arch: runtime.GOARCH}, nil
}

// findSource walks up from the working directory to this module's go.mod.
func findSource() (string, error) {
	start, err := os.Getwd()
	if err != nil {
		return "", err
	}
	for dir := start; ; dir = filepath.Dir(dir) {
		mod, err := os.ReadFile(filepath.Join(dir, "go.mod"))
		if err == nil && strings.HasPrefix(string(mod), "module github.com/mustermetal/muster\n") {
			return dir, nil
		}
		if dir == filepath.Dir(dir) {
			return "", fmt.Errorf("%s is not inside the muster repository, which contains the pinned image sources; run the command from the repository", start)
		}
	}
}
