package main

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/mustermetal/muster/pkg/cli"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/input"
)

var lockCommand = cli.Command{
	Name: "lock", Args: "[-f FILE] [--lock FILE] [--from DIR] [--images] [--registry HOST] [--update] [--check | --list]", Words: cli.Any,
	Summary: "write a lock file with the sha256 of each artifact that servers install",
	Help: `Downloads kubeadm, kubelet and kubectl for spec.kubernetes.version, containerd, runc,
the CNI plugins, crictl, the agent and the files listed in spec.artifacts, for each
architecture. Verifies each file against its published checksum, and writes
cluster.lock.yaml next to cluster.yaml. If a file is unavailable or fails verification,
nothing is written. Commit the lock file: userdata check and userdata render read it.

Verified files are cached in muster/downloads under your user cache directory, for use by
userdata serve and later runs. Interrupted downloads are resumed,
transient errors are retried, and a mirror that does not respond is skipped.

spec.agent.from selects the agent: the release that matches this program, the bootstrap
binary in the same directory as this program, or the agent in the server image. An
existing lock file keeps its agent and its default versions until you pass --update. A
local agent is also replaced if the download cache no longer has the pinned build.

--update also looks for the newest patch releases of containerd, runc, the CNI plugins,
crictl and flannel, within the minor versions that this muster release supports. It does
not change Kubernetes, or a version that is set in spec.artifacts.versions.

Digests of the pod network images are fetched from their registry, using your docker
credentials if present. If servers get their images from archives, or only mirrors are
configured, these images are referenced by tag instead.

With --images, every container image is pinned by digest: those of Kubernetes, the pod
network, kube-vip and the add-ons. The images are saved next to the lock file, in one
archive per architecture, which servers import instead of pulling from registries.
Bake the archive into the server image, or copy it to your mirrors. Later runs keep
pinning images until you remove "images:" from the lock file. Pinning a new Kubernetes
version requires Linux, because the command runs that version's kubeadm.

With --from, files are read from a directory organised by URL host and path, as
created by wget -x. For a pod network image, the directory must contain the output
of crane manifest. With --from, the network is used only for --images.

Examples:
  userdata lock
  userdata lock --check                      # for CI: exits with 65 if the lock file is stale
  userdata lock --list | wget -x -P mirror -i -   # download files and checksums for a mirror
  userdata lock --from mirror
  userdata lock --update                     # pin the newest patch releases
  userdata lock --images                     # for air-gapped racks

Exit codes: 0 success, 1 a file is unavailable, 64 usage error, 65 the cluster file
or lock file is invalid or missing, or a file fails verification.
`,
	Flags: func(set *flag.FlagSet) cli.Run {
		file, lock := fileFlag(set), lockFlag(set)
		from := set.String("from", "", "read files from this `directory` instead of their URLs")
		check := set.Bool("check", false, "compare the lock file with the published files, without writing it")
		list := set.Bool("list", false, "print the URLs of all files and their checksums, one per line")
		images := set.Bool("images", false, "pin all container images and save them to archives")
		update := set.Bool("update", false, "pin this muster release's agent, and the newest patch releases of the components that it supports")
		registry := set.String("registry", "", "pull all images from this `host` (port and path are optional), as HOST/registry.k8s.io/pause")
		return func(ctx context.Context, s cli.Streams, names []string) error {
			named, err := file(names)
			if err != nil {
				return err
			}
			if *check && *list {
				return cli.Exit(cli.Usage, errors.New("--check and --list are mutually exclusive"))
			}
			l := locker{Streams: s, check: *check, images: *images, update: *update, source: newSource(*from)}
			l.source.registry, l.source.progress = strings.ToLower(*registry), newLockProgress(s.Err)
			l.Err = l.source.progress
			return l.run(ctx, named, *lock, *list)
		}
	},
}

func lockFlag(set *flag.FlagSet) *string {
	return set.String("lock", "", "the lock `file` (default: cluster.lock.yaml next to cluster.yaml)")
}

// lockPath is the lock file of a cluster file, "" for one on standard input.
func lockPath(file, given string) string {
	if given != "" || file == "-" {
		return given
	}
	return input.LockPath(file)
}

// loadLock reads the lock file of a cluster file; one that was not named need not
// be there.
func loadLock(file, given string) (l cluster.Lock, found bool, problems []cluster.Problem, err error) {
	path := lockPath(file, given)
	if path == "" {
		return l, false, nil, nil
	}
	data, err := input.ReadDocument(path)
	if errors.Is(err, fs.ErrNotExist) {
		if given == "" {
			return l, false, nil, nil
		}
		return l, false, nil, cli.Exit(cli.Data, fmt.Errorf("the lock file %s does not exist; create it with userdata lock", path))
	} else if err != nil {
		return l, false, nil, err
	}
	l, problems = cluster.ParseLock(path, data)
	return l, true, problems, nil
}

// locker makes a lock file.
type locker struct {
	cli.Streams
	check, images, update bool
	source                source
}

// run reads the cluster file without its lock, since that is what is to be made.
func (l locker) run(ctx context.Context, file, given string, list bool) error {
	spec, err := l.spec(file)
	if err != nil {
		return err
	}
	path := lockPath(file, given)
	if path == "" && !list {
		return cli.Exit(cli.Usage, errors.New("--lock is required when the cluster file is read from standard input"))
	}
	// Commands that only read call it an error when the named file is missing.
	was, _, problems, err := loadLock(file, given)
	if err != nil && cli.CodeOf(err) != cli.Data || errors.Is(err, input.ErrTooLarge) {
		return err
	}
	if show(l.Err, problems) > 0 && !list {
		return errReported
	}
	wanted, err := l.wanted(spec, was)
	if err == nil && l.update {
		err = l.withNewestPatches(ctx, spec, wanted, was)
	}
	if err != nil {
		return err
	}
	if list {
		return l.list(spec, wanted)
	}
	made, err := l.pin(ctx, spec, wanted, was, filepath.Dir(path))
	if err != nil {
		return err
	}
	data, err := made.Marshal()
	if err != nil {
		return err
	}
	if !l.check {
		l.noteAgentChange(spec, was, made)
		l.noteRuntimeChanges(was, made)
	}
	l.warnOfLock(spec, made)
	return l.conclude(path, data, made)
}

// pin makes the new lock. dir is the lock file's directory.
func (l locker) pin(ctx context.Context, spec cluster.Spec, wanted []cluster.Artifact, was cluster.Lock, dir string) (cluster.Lock, error) {
	downloads, cleanup, err := openDownloads(l.Err)
	if err != nil {
		return cluster.Lock{}, err
	}
	defer cleanup()
	l.source.downloads = downloads
	defer l.source.progress.start()()
	made, err := l.resolve(ctx, spec, wanted, was)
	if err == nil && (l.images || len(was.Images) > 0) {
		return l.withImages(ctx, spec, was, made, dir)
	}
	return made, err
}

// spec reads the cluster file. That nothing has a digest yet is no problem here.
func (l locker) spec(file string) (cluster.Spec, error) {
	name, data, err := readCluster(l.Streams, file)
	if err != nil {
		return cluster.Spec{}, err
	}
	beside := besides(file)
	beside.Formed = true // it may have
	c, problems := cluster.ParseUnlocked(name, data, beside)
	problems = slices.DeleteFunc(problems, func(p cluster.Problem) bool { return p.Severity != cluster.SeverityError })
	if show(l.Err, problems) > 0 {
		return cluster.Spec{}, errReported
	}
	l.source.trust(c.Spec.Trust)
	return c.Spec, nil
}

// list prints what a mirror must hold.
func (l locker) list(spec cluster.Spec, wanted []cluster.Artifact) error {
	for _, i := range spec.Network.Images() {
		fmt.Fprintf(l.Err, "skipping container image %s: --list prints only file URLs\n", i)
	}
	var lines []string
	if spec.Network.PodNetwork == cluster.PodNetworkCalico {
		lines = spec.CalicoManifest()
	}
	for _, a := range wanted {
		if a.Local {
			fmt.Fprintln(l.Err, "skipping the agent: it is a local file")
		}
		if a.Image != "" || a.Local {
			continue
		}
		for _, arch := range a.Architectures {
			for _, url := range a.At(arch) {
				lines = append(lines, url)
				if !a.Unpublished && givenSum(spec, a, arch) == "" {
					lines = append(lines, sumURL(url, a.Sums[len(a.Sums)-1], arch))
				}
			}
		}
	}
	slices.Sort(lines)
	_, err := fmt.Fprintln(l.Out, strings.Join(slices.Compact(lines), "\n"))
	return err
}

// conclude writes the lock file, or says whether it is right.
func (l locker) conclude(path string, data []byte, made cluster.Lock) error {
	old, err := input.ReadDocument(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	switch {
	case err == nil && bytes.Equal(cluster.Text(old), data): // git may have given it the line ends of Windows
		_, err = fmt.Fprintf(l.Out, "%s is up to date: %s\n", path, count(len(made.Artifacts), "artifact"))
		return err
	case l.check && errors.Is(err, fs.ErrNotExist):
		return cli.Exit(cli.Data, fmt.Errorf("%s does not exist; run userdata lock and commit it", path))
	case l.check:
		return cli.Exit(cli.Data, fmt.Errorf("%s is stale (%s); run userdata lock and commit the file", path, firstDifference(cluster.Text(old), data)))
	}
	if err := replace(path, data, 0o644); err != nil {
		return err
	}
	_, err = fmt.Fprintf(l.Out, "wrote %s: %s; commit it with the cluster file\n", path, count(len(made.Artifacts), "artifact"))
	return err
}

// firstDifference names the first line that differs.
func firstDifference(old, data []byte) string {
	a, b := strings.Split(string(old), "\n"), strings.Split(string(data), "\n")
	for i := range max(len(a), len(b)) {
		if i >= len(a) {
			return fmt.Sprintf("missing line %q at the end of the file", strings.TrimSpace(b[i]))
		}
		if i >= len(b) || a[i] != b[i] {
			return fmt.Sprintf("line %d: %q", i+1, strings.TrimSpace(a[i]))
		}
	}
	return "no differences"
}

// replace writes a file whole, or leaves the old one.
func replace(path string, data []byte, mode fs.FileMode) error {
	return replaceWith(path, mode, func(w io.Writer) error {
		_, err := w.Write(data)
		return err
	})
}

func replaceWith(path string, mode fs.FileMode, fill func(io.Writer) error) (err error) {
	f, err := os.CreateTemp(filepath.Dir(path), "."+filepath.Base(path)+"-*")
	if err != nil {
		return err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, os.Remove(f.Name()))
		}
	}()
	if err = errors.Join(fill(f), f.Chmod(mode), f.Sync(), f.Close()); err != nil {
		return err
	}
	return os.Rename(f.Name(), path)
}
