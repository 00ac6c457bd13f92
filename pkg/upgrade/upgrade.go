package upgrade

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"github.com/mustermetal/muster/pkg/internal/diskspace"
)

// Units are the agent's unit and the directory's.
type Units interface {
	// RestartAgent returns when the agent says that it is up; its error says what it
	// logged last.
	RestartAgent(ctx context.Context) error
	// Run names the run of the agent's unit, another one after each crash; failed says
	// that systemd does not start it again.
	Run(ctx context.Context) (invocation string, failed bool, err error)
	// RestartDirectory restarts the directory where it runs, and returns when it answers.
	RestartDirectory(ctx context.Context) error
}

// Agent says which program answers on the agent's socket, and whether this server
// is ready.
type Agent func(ctx context.Context) (sha256 string, ready bool, err error)

// Exchange carries orders out. It is run by the former program.
type Exchange struct {
	Path       string // of the order
	Program    string // where the agent lies
	Former     string // where the former one is kept, beside it
	Part       string // where muster-fetch looks for a whole program that lacks its name only
	Env        string // of muster-fetch
	Candidates string // where programs lie by their sha256, as they were fetched
	Write      WriteFile
	Units      Units
	Agent      Agent
	// Try runs a program and returns an error if it does not do what every agent can.
	Try func(ctx context.Context, program string) error
	Now func() time.Time
	Log *slog.Logger
}

// Times of a trial.
const (
	deadline    = 3 * time.Minute  // within which the new agent has to be ready; a restart takes seconds
	steadyFor   = 20 * time.Second // for which it has to stay so
	pollEvery   = time.Second
	maxCrashes  = 3 // as many, and it is not waited for
	tryDeadline = time.Minute
	recordEvery = 15 * time.Second // while the disk is full
)

// Run goes on with the order on the disk until it is over. Power may be lost
// anywhere: it is called again, and each stage may be done twice.
func (e Exchange) Run(ctx context.Context) error {
	o, err := Read(e.Path)
	if err != nil || o == nil {
		return err
	}
	e.Write = makingRoom(e.Write, filepath.Join(e.Candidates, o.To))
	for !o.Stage.Over() {
		next, err := e.step(ctx, *o)
		if ctx.Err() != nil {
			return ctx.Err() // told to stop: the next boot goes on
		}
		if err != nil && o.Stage == RollBack {
			return err
		}
		if err != nil {
			o.Why = err.Error()
			e.Log.Warn("the new agent failed", "stage", o.Stage, "sha256", o.To, "error", err)
		}
		o.Stage, o.Since = next, e.Now()
		if err := e.record(ctx, *o); err != nil {
			return err
		}
		e.Log.Info("agent upgrade", "stage", o.Stage, "from", o.From, "to", o.To)
	}
	return nil
}

// makingRoom returns a write that removes the cached copy of the new agent if the disk is full. That copy
// has been staged before the first write, and can be downloaded again.
func makingRoom(write WriteFile, cached string) WriteFile {
	return func(path string, data []byte, perm fs.FileMode) error {
		err := write(path, data, perm)
		if diskspace.IsFull(err) && os.Remove(cached) == nil {
			return write(path, data, perm)
		}
		return err
	}
}

// record saves the order. Only the outcome waits for disk space, because an untested or broken agent must
// not stay in place. Exiting instead would repeat a stage, and restart the agent, every few seconds.
func (e Exchange) record(ctx context.Context, o Order) error {
	for {
		err := o.Write(e.Path, e.Write)
		if !diskspace.IsFull(err) {
			return err
		}
		e.Log.Warn("cannot record the agent upgrade; free up disk space", "stage", o.Stage, "error", err)
		if !o.Stage.Over() {
			return nil
		}
		select {
		case <-ctx.Done():
			return err
		case <-time.After(recordEvery):
		}
	}
}

// step does one stage and says which is next. With an error the next one leads back,
// or ends it where nothing was changed yet.
func (e Exchange) step(ctx context.Context, o Order) (Stage, error) {
	// After a full disk, the recorded stage can be behind the program that is in place.
	inPlace, _ := Sum(e.Program) // an unreadable program is neither
	if inPlace == o.From && (o.Stage == Trial || o.Stage == Directory) {
		return RollBack, errors.New("the previous agent was restored while the disk was full; see journalctl -u muster-upgrade")
	}
	switch o.Stage {
	case Install:
		if err := e.check(ctx, o); err != nil && inPlace == o.To {
			return RollBack, err
		} else if err != nil {
			return RolledBack, err
		}
		if err := e.install(filepath.Join(e.Candidates, o.To), o.To, o.Env); err != nil {
			return RollBack, err
		}
		return Trial, nil
	case Trial:
		if err := e.trial(ctx, o.To); err != nil {
			return RollBack, err
		}
		return Directory, nil
	case Directory:
		ctx, cancel := context.WithTimeoutCause(ctx, deadline, fmt.Errorf("timed out after %s", deadline))
		defer cancel()
		if err := e.Units.RestartDirectory(ctx); err != nil {
			return RollBack, fmt.Errorf("the directory failed to start with the new agent: %w", err)
		}
		return Kept, nil
	case RollBack:
		return e.rollBack(ctx, o)
	}
	return RolledBack, fmt.Errorf("unknown agent upgrade stage %q", o.Stage)
}

// check makes sure, before anything is changed, that there is a way back, and that
// the new program runs here at all: units would not start without.
func (e Exchange) check(ctx context.Context, o Order) error {
	sum, err := Sum(e.Former)
	if err != nil {
		return fmt.Errorf("cannot prepare for a rollback: %w", err)
	}
	if sum != o.From {
		return fmt.Errorf("cannot prepare for a rollback: %s has sha256 %s, expected %s; copy the running agent, %s, to that path", e.Former, sum, o.From, e.Program)
	}
	if err := e.stage(filepath.Join(e.Candidates, o.To), o.To); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeoutCause(ctx, tryDeadline, fmt.Errorf("timed out after %s", tryDeadline))
	defer cancel()
	if err := e.Try(ctx, e.Part); err != nil {
		return errors.Join(fmt.Errorf("the new agent cannot run on this server: %w", err), os.Remove(e.Part))
	}
	return nil
}

// install replaces the agent's program. It writes fetch.env first, while the staged
// program is complete and muster-fetch can find it: a boot between the two steps
// finishes the job without a mirror.
func (e Exchange) install(from, sum, env string) error {
	if err := e.stage(from, sum); err != nil {
		return err
	}
	if err := e.Write(e.Env, []byte(env), 0o644); err != nil {
		return err
	}
	if err := os.Rename(e.Part, e.Program); err != nil {
		return err
	}
	_ = os.Remove(e.Part) // rename keeps it if both are links to one file
	return syncDir(filepath.Dir(e.Program))
}

// stage copies a program beside its final place and checks its sha256.
func (e Exchange) stage(from, sum string) (err error) {
	in, err := os.Open(from)
	if err != nil {
		return fmt.Errorf("installing the agent: %w", err)
	}
	defer in.Close()
	_ = os.Remove(e.Part) // one that runs cannot be written to
	if from == e.Former {
		if have, _ := Sum(from); have == sum && os.Link(from, e.Part) == nil {
			return nil // a rollback must not need space for a copy
		}
	}
	out, err := os.OpenFile(e.Part, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o755)
	if err != nil {
		return fmt.Errorf("installing the agent: %w", err)
	}
	hash := sha256.New()
	_, err = io.Copy(io.MultiWriter(out, hash), in)
	if err == nil {
		err = out.Chmod(0o755)
	}
	if err = errors.Join(err, out.Sync(), out.Close()); err != nil {
		return errors.Join(fmt.Errorf("installing the agent: %w", err), os.Remove(e.Part))
	}
	if have := hex.EncodeToString(hash.Sum(nil)); have != sum {
		return errors.Join(fmt.Errorf("%s has sha256 %s, expected %s: the disk is faulty or the file was changed", from, have, sum), os.Remove(e.Part))
	}
	return nil
}

// trial starts the new agent and waits until it is ready, and stays so.
func (e Exchange) trial(ctx context.Context, sum string) error {
	ctx, cancel := context.WithTimeoutCause(ctx, deadline, fmt.Errorf("the new agent was not ready within %s", deadline))
	defer cancel()
	if err := e.Units.RestartAgent(ctx); err != nil {
		return err
	}
	runs := map[string]bool{}
	var since time.Time
	why := errors.New("the agent did not respond")
	tick := time.NewTicker(pollEvery)
	defer tick.Stop()
	for {
		run, failed, err := e.Units.Run(ctx)
		if err == nil && !runs[run] {
			runs[run], since = true, time.Time{}
		}
		if failed {
			return errors.New("the new agent exited and systemd is not restarting it; see journalctl -u muster")
		}
		if len(runs) > maxCrashes {
			return fmt.Errorf("the new agent exited %d times; see journalctl -u muster", len(runs)-1)
		}
		have, ready, err := e.Agent(ctx)
		switch {
		case err != nil:
			since, why = time.Time{}, err
		case have != sum:
			since, why = time.Time{}, fmt.Errorf("the running agent has sha256 %s", have)
		case !ready:
			since, why = time.Time{}, errors.New("this server did not become ready")
		case since.IsZero():
			since = e.Now()
		case e.Now().Sub(since) >= steadyFor:
			return nil
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("%w: %w", context.Cause(ctx), why)
		case <-tick.C:
		}
	}
}

// rollBack installs the former program and restarts what may run from the new one.
// Failures after that do not concern the exchange, which is over.
func (e Exchange) rollBack(ctx context.Context, o Order) (Stage, error) {
	if err := e.install(e.Former, o.From, o.FormerEnv); err != nil {
		return RollBack, fmt.Errorf("rolling back to the old agent: %w", err)
	}
	ctx, cancel := context.WithTimeoutCause(ctx, deadline, fmt.Errorf("timed out after %s", deadline))
	defer cancel()
	if err := e.Units.RestartAgent(ctx); err != nil {
		e.Log.Error("the old agent failed to start", "error", err)
	}
	if err := e.Units.RestartDirectory(ctx); err != nil {
		e.Log.Error("the directory failed to start with the old agent", "error", err)
	}
	return RolledBack, nil
}

// Sum is the sha256 of a program, in hex.
func Sum(path string) (string, error) {
	f, err := os.Open(path)
	if err != nil {
		return "", err
	}
	defer f.Close()
	hash := sha256.New()
	if _, err := io.Copy(hash, f); err != nil {
		return "", err
	}
	return hex.EncodeToString(hash.Sum(nil)), nil
}

func syncDir(dir string) error {
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}
