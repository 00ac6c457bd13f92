package machine

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net/url"
	"os"
	"path"
	"path/filepath"
	"strings"
	"time"

	"github.com/mustermetal/muster/pkg/artifact"
	"github.com/mustermetal/muster/pkg/bootstrap"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/host"
	"github.com/mustermetal/muster/pkg/ipc"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/upgrade"
)

// Pinned brings the artifacts of a lock file into an image.
type Pinned struct {
	Pins  []cluster.Pin
	Agent string // the binary that is laid in
	From  string // a directory in place of the URLs
	// Beside is the directory of the lock file, where userdata lock writes the archive of images.
	Beside string
	Log    *slog.Logger
}

// Fetch gets them into a directory.
func (p Pinned) Fetch(ctx context.Context, dir, arch string) (sums []string, err error) {
	var pins []cluster.Pin
	hint := ""
	for _, pin := range p.Pins {
		digest := pin.For(arch)
		if pin.Name == cluster.AgentArtifact {
			if err := p.checkAgent(digest.SHA256); err != nil {
				return nil, err
			}
			continue // it is laid where it runs
		}
		if p.From != "" {
			if pin.URLs, err = below(p.From, pin.URLs); err != nil {
				return nil, err
			}
		}
		if pin.Name == cluster.AllImages {
			file, err := filepath.Abs(filepath.Join(p.Beside, path.Base(pin.URLs[0])))
			if err != nil {
				return nil, err
			}
			if _, err := os.Stat(strings.ReplaceAll(file, "ARCH", arch)); err != nil {
				hint = "; userdata lock --images writes the image archive next to the lock file"
			}
			pin.URLs = append([]string{(&url.URL{Scheme: "file", Path: file}).String()}, pin.URLs...)
		}
		pins, sums = append(pins, pin), append(sums, digest.SHA256)
	}
	store := artifact.Store{Dir: dir, Arch: arch, HTTP: toMirrors(), Free: host.Free, Now: time.Now, Log: p.Log}
	for _, pin := range pins {
		// Fetch trusts names, and an image is read by many. This removes what is damaged.
		if _, err := store.Path(ctx, pin); err != nil && !errors.Is(err, fs.ErrNotExist) {
			p.Log.Warn("cannot use a cached artifact", "error", err)
		}
	}
	if err := store.Fetch(ctx, pins, func(member.Fetching) {}); err != nil {
		return nil, fmt.Errorf("%w%s", err, hint)
	}
	return sums, nil
}

// checkAgent refuses an image whose servers would fetch another agent first thing.
func (p Pinned) checkAgent(want string) error {
	have, err := upgrade.Sum(p.Agent)
	if err != nil {
		return err
	}
	if want != "" && have != want {
		return ipc.OfKind(fmt.Errorf("the agent %s has sha256 %s, but the lock file pins %s, so servers would download a different agent at first boot; pass the pinned agent with --agent FILE", p.Agent, have, want), bootstrap.ErrInvalid)
	}
	return nil
}

// below are the places of URLs in a directory that holds a mirror.
func below(dir string, urls []string) ([]string, error) {
	dir, err := filepath.Abs(dir)
	if err != nil {
		return nil, err
	}
	if info, err := os.Stat(dir); err != nil || !info.IsDir() {
		return nil, errors.Join(err, fmt.Errorf("--from %s is not a directory; create one with: userdata lock --list | wget -x -P DIR -i -", dir))
	}
	var out []string
	for _, text := range urls {
		u, err := url.Parse(text)
		if err != nil {
			return nil, err
		}
		out = append(out, (&url.URL{Scheme: "file", Path: filepath.Join(dir, u.Host, u.Path)}).String())
	}
	return out, nil
}
