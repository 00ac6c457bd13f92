package host

import (
	"context"
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/member"
)

// runtimeArtifacts are the programs that Runtime upgrades, by their names in the lock file.
var runtimeArtifacts = []string{"containerd", "runc", cniPlugins, "crictl"}

// maxAttempts ends a loop in which the new runtime crashes the server during every trial.
const maxAttempts = 3

// Runtime upgrades containerd, runc, the CNI plugins and crictl to the pins in the cluster's spec. It is
// not safe for concurrent use.
type Runtime struct {
	Host *Host
	// Files downloads to the cache that Host.Artifacts installs from.
	Files VersionFiles
	// Trial tests the runtime with a new pod.
	Trial interface {
		Check(ctx context.Context) error
		Run(ctx context.Context) error
	}

	versions map[string]knownVersion // by artifact
}

type knownVersion struct {
	file    os.FileInfo
	version string
}

// Installed returns the components on this server. It runs a program only if its file has changed.
func (r *Runtime) Installed(ctx context.Context) (all []member.Component) {
	h, record := r.Host, r.Host.installed()
	if r.versions == nil {
		r.versions = map[string]knownVersion{}
	}
	for _, name := range runtimeArtifacts {
		program, known := h.filesOf(name)[0], r.versions[name]
		if file, err := os.Stat(h.path(program)); err != nil {
			known = knownVersion{}
		} else if !os.SameFile(file, known.file) || !file.ModTime().Equal(known.file.ModTime()) {
			if known.version, err = h.versionOf(ctx, program); err == nil {
				r.versions[name] = knownVersion{file, known.version}
			}
		}
		sum, recorded := record.Artefacts[name]
		if !recorded { // at first boot, the image's program was accepted for the user-data's pin
			pin, _ := cluster.Lock{Artifacts: h.Cluster.Lock}.Find(name)
			sum = pin.For(h.Arch).SHA256
		}
		all = append(all, member.Component{Name: name, Version: known.version, SHA256: sum})
	}
	return all
}

// versionWord ignores a distribution's suffix, as in 1.1.15+ds1.
var versionWord = regexp.MustCompile(`^.*? v?(\d+\.\d+\.\d+(?:-(?:alpha|beta|rc)[.\d]*)?)`)

// versionOf returns the version on the first line of a program's output, or "" if it has none.
func (h *Host) versionOf(ctx context.Context, program string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	argv := []string{program, "--version"}
	if strings.HasPrefix(program, layout.CNIBinDir) { // plugins print it on standard error, which Run discards
		argv = []string{"/bin/sh", "-c", `exec "$0" 2>&1`, program}
	}
	out, err := h.Run(ctx, argv[0], argv[1:]...)
	if m := versionWord.FindSubmatch(out); m != nil {
		return "v" + string(m[1]), err
	}
	return "", err
}

// pending returns the pins that differ from what is installed.
func (r *Runtime) pending(ctx context.Context) (pins []cluster.Pin) {
	for _, c := range r.Installed(ctx) {
		if pin, pinned := (cluster.Lock{Artifacts: r.Host.Cluster.Runtime}).Find(c.Name); pinned && !pin.Matches(c.Version, c.SHA256) {
			pins = append(pins, pin)
		}
	}
	return pins
}

func (r *Runtime) sums(pins []cluster.Pin) (sums []string) {
	for _, p := range pins {
		sums = append(sums, p.For(r.Host.Arch).SHA256)
	}
	return sums
}

// Plan reports what has to be installed, and forgets an attempt to install other pins.
func (r *Runtime) Plan(ctx context.Context) (member.RuntimePlan, error) {
	state, err := r.Host.restoreRuntime(ctx) // untested programs must not count as installed
	if err != nil {
		return member.RuntimePlan{}, err
	}
	pins := r.pending(ctx)
	if len(state.Target) > 0 && !slices.Equal(state.Target, r.sums(pins)) {
		state = runtimeState{}
		err = r.Host.saveRuntime(state)
	}
	var names []string
	for _, p := range pins {
		names = append(names, p.Name+" "+p.Version)
	}
	return member.RuntimePlan{Target: strings.Join(names, ", "), Failure: state.Failure}, err
}

// Fetch downloads the pending artifacts, and removes those of earlier upgrades from the cache.
func (r *Runtime) Fetch(ctx context.Context) error {
	pins, keep := r.pending(ctx), r.sums(slices.Concat(r.Host.Cluster.Lock, r.Host.Cluster.Runtime))
	for _, c := range r.Installed(ctx) {
		keep = append(keep, c.SHA256) // so that the previous lock file needs no mirror
	}
	if err := r.Files.Keep(keep...); err != nil {
		return err
	}
	if err := r.Files.Fetch(ctx, pins, func(member.Fetching) {}); err != nil {
		return err
	}
	return errors.Join(r.Host.checkUnpacked(pins), r.Trial.Check(ctx))
}

// Upgrade replaces the programs and tests them. If that fails, it restores the previous ones and records
// the reason for Plan.
func (r *Runtime) Upgrade(ctx context.Context, progress func(string)) error {
	h := r.Host
	state, err := h.restoreRuntime(ctx)
	if err != nil {
		return err
	}
	if state.Attempts >= maxAttempts {
		state.Failure = fmt.Sprintf("the server or its agent restarted during each of %d attempts (see journalctl -b -1)", state.Attempts)
		return h.saveRuntime(state)
	}
	// A node that has just booted cannot start pods yet, which is not the new runtime's fault.
	if state.Attempts > 0 {
		progress("resuming: waiting for a trial pod to start with the previous runtime")
		if err := r.Trial.Run(ctx); err != nil {
			return fmt.Errorf("waiting for the previous runtime to work before resuming: %w", err)
		}
	}
	pins := r.pending(ctx)
	stillPulls := r.pullTrial(ctx, pins)
	state.Target, state.Attempts = r.sums(pins), state.Attempts+1
	if err := h.saveRuntime(state); err != nil {
		return err
	}
	progress("installing the new programs")
	failure := h.replaceRuntime(ctx, pins, &state)
	if failure == nil {
		progress("starting a trial pod with the new runtime")
		failure = r.Trial.Run(ctx)
	}
	if failure == nil {
		failure = stillPulls(ctx)
	}
	switch {
	case ctx.Err() != nil:
		return ctx.Err()
	case failure == nil:
		return h.commitRuntime(pins)
	}
	progress("rolling back: " + failure.Error())
	state.Failure = failure.Error()
	saveErr := h.saveRuntime(state) // a full disk must not prevent the rollback
	_, err = h.restoreRuntime(ctx)
	return errors.Join(saveErr, err)
}

// Pull downloads an image that is pinned by digest, unless containerd has it.
func (r *Runtime) Pull(ctx context.Context, image string) error {
	h := r.Host
	if missing, err := h.missing(ctx, []string{image}); err != nil || len(missing) == 0 {
		return err
	}
	return Containers{h.Prefix, h.Run, h.Root}.pull(ctx, image)
}
