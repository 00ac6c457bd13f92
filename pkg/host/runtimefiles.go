package host

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/layout"
)

// runtimeState is the content of layout.RuntimeUpgrade (docs/formats.md).
type runtimeState struct {
	Version  int          `json:"version"`
	Target   []string     `json:"target,omitempty"` // the sha256 of each pending artifact
	Attempts int          `json:"attempts,omitempty"`
	Failure  string       `json:"failure,omitempty"`
	Undo     *runtimeUndo `json:"undo,omitempty"` // set while untested programs may be in place
}

// runtimeUndo is what a rollback needs.
type runtimeUndo struct {
	Replaced  []string  `json:"replaced,omitempty"`
	Added     []string  `json:"added,omitempty"`
	Installed installed `json:"installed"`
}

// The new and the previous file are next to the program, so that a rollback needs no disk space.
func stagedName(file string) string {
	return filepath.Dir(file) + "/.muster-new-" + filepath.Base(file)
}
func formerName(file string) string {
	return filepath.Dir(file) + "/.muster-old-" + filepath.Base(file)
}

func (h *Host) runtimeDirs() []string {
	return []string{h.Prefix.Bin(), filepath.Dir(h.Prefix.Runc()), layout.CNIBinDir}
}

func (h *Host) loadRuntime() (state runtimeState, err error) {
	data, err := os.ReadFile(h.path(layout.RuntimeUpgrade))
	if err == nil {
		err = json.Unmarshal(data, &state)
	}
	if err == nil && state.Version != 1 {
		err = fmt.Errorf("unsupported version %d (this agent supports 1)", state.Version)
	}
	if ignoreMissing(err) != nil {
		return state, fmt.Errorf("reading %s: %w; if containerd works on this server, remove the file", layout.RuntimeUpgrade, err)
	}
	return state, nil
}

func (h *Host) saveRuntime(state runtimeState) error {
	state.Version = 1
	return h.writeJSON(layout.RuntimeUpgrade, state)
}

// stageRuntime unpacks the artifacts next to their destinations, which it returns.
func (h *Host) stageRuntime(ctx context.Context, pins []cluster.Pin) (files []string, err error) {
	for _, p := range pins {
		err := h.Artifacts.Install(ctx, p, func(name string) (string, bool) {
			dest, ok := h.destination(p.Name, name)
			if ok && !slices.Contains(files, dest) {
				files = append(files, dest)
			}
			return h.path(stagedName(dest)), ok
		})
		if err != nil {
			return nil, err
		}
		for _, f := range h.filesOf(p.Name) {
			if !h.exists(stagedName(f)) {
				return nil, fmt.Errorf("the %s artifact does not contain %s", p.Name, filepath.Base(f))
			}
		}
		if _, err := h.versionOf(ctx, stagedName(h.filesOf(p.Name)[0])); err != nil {
			return nil, fmt.Errorf("the new %s does not run on this server: %w", p.Name, err)
		}
	}
	// Directories and links in an archive are not unpacked.
	return slices.DeleteFunc(files, func(f string) bool { return !h.exists(stagedName(f)) }), nil
}

// replaceRuntime records how to undo the change, and then puts the new programs in place.
func (h *Host) replaceRuntime(ctx context.Context, pins []cluster.Pin, state *runtimeState) error {
	if err := h.cleanRuntime(); err != nil {
		return err
	}
	files, err := h.stageRuntime(ctx, pins)
	if err != nil {
		return errors.Join(err, h.cleanRuntime())
	}
	undo := &runtimeUndo{Installed: h.installed()}
	for _, f := range files {
		switch err := h.keepFormer(f); {
		case errors.Is(err, fs.ErrNotExist):
			undo.Added = append(undo.Added, f)
		case err != nil:
			return err
		default:
			undo.Replaced = append(undo.Replaced, f)
		}
	}
	if err := h.syncRuntimeDirs(); err != nil {
		return err
	}
	state.Undo = undo
	if err := h.saveRuntime(*state); err != nil {
		return err
	}
	for _, f := range files {
		if err := os.Rename(h.path(stagedName(f)), h.path(f)); err != nil {
			return err
		}
	}
	return h.activateRuntime(ctx, files)
}

func (h *Host) keepFormer(file string) error {
	if os.Link(h.path(file), h.path(formerName(file))) == nil {
		return nil
	}
	// Without CAP_FOWNER, the agent cannot link a file that belongs to another user.
	data, err := os.ReadFile(h.path(file))
	if err != nil {
		return err
	}
	return h.Write(h.path(formerName(file)), data, 0o755)
}

// activateRuntime makes renamed files durable, and restarts containerd if it is one of them. Containers
// keep running, and the other programs are started for each operation.
func (h *Host) activateRuntime(ctx context.Context, files []string) error {
	if err := h.syncRuntimeDirs(); err != nil || !slices.Contains(files, h.Prefix.Bin()+"/containerd") {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, 3*time.Minute) // longer than the unit's own timeout
	defer cancel()
	return h.Units.Restart(ctx, layout.UnitContainerd)
}

func (h *Host) commitRuntime(pins []cluster.Pin) error {
	record := h.installed()
	for _, p := range pins {
		record.Artefacts[p.Name] = p.For(h.Arch).SHA256
	}
	if err := h.writeJSON(installedFile, record); err != nil {
		return err
	}
	if err := h.saveRuntime(runtimeState{}); err != nil {
		return err
	}
	return h.cleanRuntime()
}

// restoreRuntime puts the previous programs back if the current ones have not passed their trial. It
// needs neither the cluster nor a working containerd, and can be interrupted at any point.
func (h *Host) restoreRuntime(ctx context.Context) (runtimeState, error) {
	state, err := h.loadRuntime()
	if err != nil || state.Undo == nil {
		return state, err
	}
	h.Log.Warn("restoring the previous container runtime", "files", state.Undo.Replaced)
	for _, f := range state.Undo.Replaced {
		err = errors.Join(err, ignoreMissing(os.Rename(h.path(formerName(f)), h.path(f))))
	}
	for _, f := range state.Undo.Added {
		err = errors.Join(err, ignoreMissing(os.Remove(h.path(f))))
	}
	if err = errors.Join(err, h.activateRuntime(ctx, state.Undo.Replaced), h.writeJSON(installedFile, state.Undo.Installed)); err != nil {
		return state, fmt.Errorf("restoring the previous container runtime: %w", err)
	}
	state.Undo = nil
	return state, errors.Join(h.saveRuntime(state), h.cleanRuntime())
}

// recoverRuntime runs when the agent starts, because a server whose containerd is broken never reaches upkeep.
func (h *Host) recoverRuntime(ctx context.Context) error {
	if _, err := h.restoreRuntime(ctx); err != nil {
		return err
	}
	return errors.Join(h.cleanRuntime(), ignoreMissing(os.Remove(h.path(layout.TrialPod))))
}

// cleanRuntime removes the staged and the previous files, and temporary files for either.
func (h *Host) cleanRuntime() (err error) {
	for _, dir := range h.runtimeDirs() {
		for _, pattern := range []string{"*.muster-new-*", "*.muster-old-*"} {
			names, _ := fs.Glob(os.DirFS(h.path(dir)), pattern) // the patterns are valid
			for _, name := range names {
				err = errors.Join(err, os.Remove(h.path(dir+"/"+name)))
			}
		}
	}
	return err
}

func (h *Host) syncRuntimeDirs() error {
	for _, dir := range h.runtimeDirs() {
		d, err := os.Open(h.path(dir))
		if err == nil {
			err = errors.Join(d.Sync(), d.Close())
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func ignoreMissing(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}
