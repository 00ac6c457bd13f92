// Package released checks compatibility with earlier releases: their stored files, their
// commands and their Go API. It builds their programs from the repository's history.
// docs/compatibility.md says what is promised, and since when.
package released

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"

	"golang.org/x/sys/unix"
)

// Source returns the directory with the release's sources, below the cache. They come
// from the history of the repository that the working directory is in.
func (r Release) Source(ctx context.Context, cache string) (string, error) {
	return r.product(cache, "source", func(dir string) error {
		tree, err := history(ctx, r.Commit)
		if err != nil {
			return err
		}
		_, err = run(ctx, "", bytes.NewReader(tree), "tar", "-x", "-C", dir)
		return err
	})
}

// buildScript builds a release's programs into $1, against the release's own dqlite. The
// compiler flags are those of today's make build, not of the release's: Go's build cache then
// already has the standard library and every dependency whose version has not changed.
const buildScript = `
unset MAKEFLAGS MAKELEVEL MFLAGS GOFLAGS CGO_CFLAGS CGO_LDFLAGS CC
CGO_ENABLED=0 go build -trimpath -buildvcs=false -ldflags '-s -w' -o "$1" ./cmd/userdata
make sysroot
arch=$(go env GOHOSTARCH)
eval "$(images/sysroot.sh --env "$MUSTER_CACHE/$(basename "$(images/sysroot.sh --cache "$arch")")" "$arch")"
go build -gcflags=all=-l -gcflags={runtime,internal/...,sync/...,math/...,crypto/internal/...,vendor/golang.org/x/crypto/...}= \
	-trimpath -buildvcs=false -tags "$GO_TAGS grpcnotrace nethttpomithttp2" -ldflags "$GO_LDFLAGS" -o "$1" ./cmd/bootstrap
`

// Programs returns the directory with the release's userdata and bootstrap, below the
// cache. If it has to build them, it says so in log.
func (r Release) Programs(ctx context.Context, cache string, log io.Writer) (string, error) {
	source, err := r.Source(ctx, cache)
	if err != nil {
		return "", err
	}
	return r.product(cache, "programs", func(dir string) error {
		fmt.Fprintf(log, "released: building the programs of %s (up to 2 minutes)\n", r)
		_, err := run(ctx, source, nil, "env", "MUSTER_CACHE="+cache, "bash", "-euc", buildScript, "bash", dir)
		return err
	})
}

// ByHand are the lines of the runbook by which a person exchanges a server's agent, in the
// directory where the new one lies.
func ByHand() (string, error) {
	const path = "../../docs/runbook.md"
	page, err := os.ReadFile(path)
	if err != nil {
		return "", err
	}
	lines := regexp.MustCompile(`(?m)^    systemctl stop muster\n(    .+\n)+`).Find(page)
	if lines == nil {
		return "", fmt.Errorf("%s does not say how an agent is exchanged by hand", path)
	}
	return string(lines), nil
}

// history archives a commit's tree. A shallow clone lacks it; then the repository that
// it was cloned from is asked for this one commit.
func history(ctx context.Context, commit string) ([]byte, error) {
	// CI may run as another user than the clone's owner, whom git would refuse.
	git := func(dir string, args ...string) ([]byte, error) {
		return run(ctx, dir, nil, append([]string{"git", "-c", "safe.directory=*"}, args...)...)
	}
	top, err := git("", "rev-parse", "--show-toplevel")
	if err != nil {
		return nil, fmt.Errorf("the release is built from the history of a git clone: %w", err)
	}
	root := strings.TrimSpace(string(top))
	if _, err := git(root, "cat-file", "-e", commit+"^{tree}"); err != nil {
		if _, err := git(root, "fetch", "--quiet", "--depth=1", "origin", commit); err != nil {
			return nil, fmt.Errorf("this clone is without its history and cannot fetch the release; git fetch --unshallow gets it: %w", err)
		}
	}
	return git(root, "archive", "--format=tar", commit)
}

// product returns a directory of the release in the cache.
func (r Release) product(cache, what string, fill func(dir string) error) (string, error) {
	dir, err := cached(filepath.Join(cache, "released-"+r.String(), what), fill)
	if err != nil {
		return "", fmt.Errorf("%s of release %s: %w", what, r, err)
	}
	return dir, nil
}

// cached returns dir, which is either complete or missing, and fills it first if it is
// missing. Other processes wait meanwhile.
func cached(dir string, fill func(dir string) error) (string, error) {
	if err := os.MkdirAll(filepath.Dir(dir), 0o755); err != nil {
		return "", err
	}
	lock, err := os.Create(dir + ".lock")
	if err != nil {
		return "", err
	}
	defer lock.Close()
	if err := unix.Flock(int(lock.Fd()), unix.LOCK_EX); err != nil {
		return "", fmt.Errorf("locking %s: %w", lock.Name(), err)
	}
	if _, err := os.Stat(dir); err == nil {
		return dir, nil
	}
	part := dir + ".part"
	if err := errors.Join(os.RemoveAll(part), os.Mkdir(part, 0o755)); err != nil {
		return "", err
	}
	if err := fill(part); err != nil {
		return "", err
	}
	return dir, os.Rename(part, dir)
}

// run returns what a program prints, and in its error the end of what it complains of.
func run(ctx context.Context, dir string, stdin io.Reader, argv ...string) ([]byte, error) {
	cmd := exec.CommandContext(ctx, argv[0], argv[1:]...)
	var complaint bytes.Buffer
	cmd.Dir, cmd.Stdin, cmd.Stderr = dir, stdin, &complaint
	out, err := cmd.Output()
	if err != nil {
		text := strings.TrimSpace(complaint.String())
		return nil, fmt.Errorf("%s: %w: %s", strings.Join(argv, " "), err, text[max(0, len(text)-2000):])
	}
	return out, nil
}
