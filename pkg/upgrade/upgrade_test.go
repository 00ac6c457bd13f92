package upgrade

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
)

const (
	formerProgram = "the former agent"
	newProgram    = "the new agent"
	formerEnv     = "MUSTER_SHA256_amd64='former'\n"
	newEnv        = "MUSTER_SHA256_amd64='new'\n"
)

func hashOf(text string) string {
	sum := sha256.Sum256([]byte(text))
	return hex.EncodeToString(sum[:])
}

// errPower is what a write says at which the power goes.
var errPower = errors.New("power loss")

// server is the disk of a server, and a systemd that starts what lies on it.
type server struct {
	t   *testing.T
	dir string

	running   string // the program that the agent's unit runs, "" none
	directory string // that the directory's runs, "" none
	runs      int
	restarts  []string

	refuses         bool          // the new program does not run at all
	failsToStart    bool          // its agent ends with 1
	failed          bool          // and is not started again
	crashesEvery    time.Duration // after it came up
	readyAfter      time.Duration // 0 is at once, -1 never
	directoryBreaks bool          // its directory does not answer
	up              time.Time

	powerAt, writes int // the power goes at this write, counted from 1
}

func newServer(t *testing.T) *server {
	s := &server{t: t, dir: t.TempDir(), running: formerProgram, directory: formerProgram}
	s.put("bootstrap", formerProgram)
	s.put("bootstrap.former", formerProgram)
	s.put("env", formerEnv)
	s.put(hashOf(newProgram), newProgram)
	o := Order{From: hashOf(formerProgram), To: hashOf(newProgram), Stage: Install, FormerEnv: formerEnv, Env: newEnv}
	if err := o.Write(s.path("order"), plainWrite); err != nil {
		t.Fatal(err)
	}
	return s
}

func plainWrite(path string, data []byte, perm fs.FileMode) error {
	return os.WriteFile(path, data, perm)
}

func (s *server) path(name string) string { return filepath.Join(s.dir, name) }

func (s *server) put(name, content string) {
	s.t.Helper()
	if err := os.WriteFile(s.path(name), []byte(content), 0o755); err != nil {
		s.t.Fatal(err)
	}
}

func (s *server) read(name string) string {
	s.t.Helper()
	data, err := os.ReadFile(s.path(name))
	if err != nil {
		s.t.Fatal(err)
	}
	return string(data)
}

func (s *server) exchange() Exchange {
	return Exchange{
		Path: s.path("order"), Program: s.path("bootstrap"), Former: s.path("bootstrap.former"), Part: s.path(".part"), Env: s.path("env"),
		Candidates: s.dir, Write: s.write, Units: s, Agent: s.agent, Now: time.Now, Log: slog.New(slog.DiscardHandler),
		Try: func(_ context.Context, program string) error {
			if data, err := os.ReadFile(program); err != nil || s.refuses {
				return errors.Join(err, fmt.Errorf("%s: exec format error", data))
			}
			return nil
		},
	}
}

// write fails at the moment of the power loss, before or after it wrote, by turns.
func (s *server) write(path string, data []byte, perm fs.FileMode) error {
	s.writes++
	if s.powerAt > 0 && s.writes >= s.powerAt {
		if s.writes == s.powerAt && s.powerAt%2 == 0 {
			_ = plainWrite(path, data, perm)
		}
		return errPower
	}
	return plainWrite(path, data, perm)
}

func (s *server) isNew() bool { return s.running == newProgram }

// RestartAgent implements Units.
func (s *server) RestartAgent(context.Context) error {
	s.running, s.up = s.read("bootstrap"), time.Now()
	s.runs++
	s.restarts = append(s.restarts, "agent: "+s.running)
	if s.isNew() && s.failsToStart {
		return errors.New("muster.service: the main process ended with 1; its last log lines: no such flag")
	}
	return nil
}

// Run implements Units.
func (s *server) Run(context.Context) (string, bool, error) {
	if s.isNew() && s.crashesEvery > 0 && time.Since(s.up) >= s.crashesEvery {
		s.runs++
		s.up = time.Now()
	}
	return fmt.Sprint(s.runs), s.isNew() && s.failed, nil
}

// RestartDirectory implements Units.
func (s *server) RestartDirectory(ctx context.Context) error {
	if s.directory == "" {
		return nil
	}
	s.directory = s.read("bootstrap")
	s.restarts = append(s.restarts, "directory: "+s.directory)
	if s.directory == newProgram && s.directoryBreaks {
		<-ctx.Done()
		return context.Cause(ctx)
	}
	return nil
}

func (s *server) agent(context.Context) (string, bool, error) {
	ready := s.readyAfter == 0 || s.readyAfter > 0 && time.Since(s.up) >= s.readyAfter
	return hashOf(s.running), !s.isNew() || ready, nil
}

// end is what must hold when it is over.
func (s *server) end(program, env string) {
	s.t.Helper()
	got := []string{s.read("bootstrap"), s.read("bootstrap.former"), s.read("env"), s.running}
	if diff := cmp.Diff([]string{program, formerProgram, env, program}, got); diff != "" {
		s.t.Errorf("program, former program, fetch.env and what runs (-want +got)\n%s", diff)
	}
	if s.directory != "" && s.directory != program {
		s.t.Errorf("the directory runs %q", s.directory)
	}
}

func TestExchange(t *testing.T) {
	for _, row := range []struct {
		name  string
		setup func(*server)
		stage Stage
		why   string // a part of it
		// restarts that are not those of the good way.
		restarts []string
		within   time.Duration
	}{
		{"good", func(*server) {}, Kept, "", nil, steadyFor + pollEvery},
		{"good, a worker", func(s *server) { s.directory = "" }, Kept, "", []string{"agent: the new agent"}, steadyFor + pollEvery},
		{"good, and slow", func(s *server) { s.readyAfter = time.Minute }, Kept, "", nil, time.Minute + steadyFor + pollEvery},
		{"it does not run", func(s *server) { s.refuses = true }, RolledBack, "the new agent cannot run on this server: the new agent: exec format error", []string{}, 0},
		{"it ends with 1", func(s *server) { s.failsToStart = true }, RollBack, "the main process ended with 1; its last log lines: no such flag", nil, 0},
		{"it is never ready", func(s *server) { s.readyAfter = -1 }, RollBack, "the new agent was not ready within 3m0s: this server did not become ready", nil, deadline},
		{"it is not started again", func(s *server) { s.failed = true }, RollBack, "systemd is not restarting it", nil, 0},
		{"it crashes again and again", func(s *server) { s.crashesEvery = 6 * time.Second }, RollBack, "the new agent exited 3 times", nil, 20 * time.Second},
		{"its directory does not answer", func(s *server) { s.directoryBreaks = true }, RollBack, "the directory failed to start with the new agent: timed out after 3m0s", nil, steadyFor + pollEvery + deadline},
		{"there is no way back", func(s *server) { s.put("bootstrap.former", "another") }, RolledBack, "cannot prepare for a rollback", []string{}, 0},
		{"the new one is torn", func(s *server) { s.put(hashOf(newProgram), "the new ag") }, RolledBack, "the disk is faulty", []string{}, 0},
	} {
		t.Run(row.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newServer(t)
				row.setup(s)
				began := time.Now()
				if err := s.exchange().Run(t.Context()); err != nil {
					t.Fatal(err)
				}
				if took := time.Since(began); took > row.within {
					t.Errorf("it took %s, expected at most %s", took, row.within)
				}
				o, err := Read(s.path("order"))
				if err != nil {
					t.Fatal(err)
				}
				want := Kept
				if row.stage != Kept {
					want = RolledBack
				}
				if o.Stage != want || !strings.Contains(o.Why, row.why) || (o.Why == "") != (row.why == "") {
					t.Errorf("it ended as %s: %q; expected %s: %q", o.Stage, o.Why, want, row.why)
				}
				program, env := newProgram, newEnv
				if want == RolledBack {
					program, env = formerProgram, formerEnv
				}
				s.put("bootstrap.former", formerProgram) // one row spoils it
				s.end(program, env)
				if row.restarts != nil {
					if diff := cmp.Diff(row.restarts, append([]string{}, s.restarts...)); diff != "" {
						t.Errorf("restarts (-want +got)\n%s", diff)
					}
				}
			})
		})
	}
}

// TestPowerLossWhileExchanging cuts the power at each write of a good exchange and of
// one that goes back. At the next boot what lies in the agent's place is what
// muster-fetch accepts, or lies whole where it looks, and the order is carried out.
func TestPowerLossWhileExchanging(t *testing.T) {
	for _, bad := range []bool{false, true} {
		cuts := 0
		for at := 1; ; at++ {
			over := false
			synctest.Test(t, func(t *testing.T) {
				s := newServer(t)
				s.failsToStart = bad
				s.powerAt = at
				err := s.exchange().Run(t.Context())
				if over = err == nil; over {
					return
				}
				if !errors.Is(err, errPower) {
					t.Fatal(err)
				}
				s.boot()
				if err := s.exchange().Run(t.Context()); err != nil {
					t.Fatalf("power loss at write %d: %v", at, err)
				}
				program, env := newProgram, newEnv
				if bad {
					program, env = formerProgram, formerEnv
				}
				s.end(program, env)
			})
			if over {
				break
			}
			cuts++
		}
		if cuts < 4 {
			t.Errorf("bad=%t: %d writes at which the power could go", bad, cuts)
		}
	}
}

// boot does as muster-fetch, and starts the agent.
func (s *server) boot() {
	s.t.Helper()
	s.powerAt = 0
	want := map[string]string{formerEnv: formerProgram, newEnv: newProgram}[s.read("env")]
	if s.read("bootstrap") != want {
		part, err := os.ReadFile(s.path(".part"))
		if err != nil || string(part) != want {
			s.t.Fatalf("fetch.env wants %q; %q is in the agent's place and %q (%v) beside it: no boot without a mirror", want, s.read("bootstrap"), part, err)
		}
		if err := os.Rename(s.path(".part"), s.path("bootstrap")); err != nil {
			s.t.Fatal(err)
		}
	}
	_ = s.RestartAgent(s.t.Context()) // it is in vain where the new one is bad
	s.directory, s.restarts = s.running, nil
}

// TestNoOrder: a server without one, and one whose exchange is over, have nothing to do.
func TestNoOrder(t *testing.T) {
	s := newServer(t)
	o, err := Read(s.path("order"))
	if err != nil {
		t.Fatal(err)
	}
	o.Stage, o.Why = RolledBack, "it ended with 1"
	if err := o.Write(s.path("order"), plainWrite); err != nil {
		t.Fatal(err)
	}
	if err := s.exchange().Run(t.Context()); err != nil || s.restarts != nil {
		t.Errorf("%v, restarts %q", err, s.restarts)
	}
	e := s.exchange()
	e.Path = s.path("none")
	if err := e.Run(t.Context()); err != nil || s.restarts != nil {
		t.Errorf("%v, restarts %q", err, s.restarts)
	}
	s.put("order", `{"version":2}`)
	if err := s.exchange().Run(t.Context()); err == nil || !strings.Contains(err.Error(), "found version 2, but this agent supports version 1; remove the file") {
		t.Errorf("an order of another version: %v", err)
	}
}

// On a full disk only the cached copy of the new agent can be freed, and another program may take that space.
func TestRollbackOnFullDisk(t *testing.T) {
	for _, taken := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			s := newServer(t)
			s.directoryBreaks = true
			e, full := s.exchange(), true
			e.Write = func(path string, data []byte, perm fs.FileMode) error {
				_, err := os.Stat(s.path(hashOf(newProgram)))
				if full && s.directory == newProgram && err == nil || full && taken && path == e.Path && len(s.restarts) > 1 {
					return &fs.PathError{Op: "write", Path: path, Err: syscall.ENOSPC}
				}
				return plainWrite(path, data, perm)
			}
			ctx, cancel := context.WithTimeout(t.Context(), 20*time.Minute) // as systemd does
			defer cancel()
			if err := e.Run(ctx); (err != nil) != taken || len(s.restarts) != 4 {
				t.Errorf("taken=%t: %v, after the restarts %q", taken, err, s.restarts)
			}
			s.end(formerProgram, formerEnv)
			program, _ := os.Stat(e.Program)
			if former, _ := os.Stat(e.Former); !os.SameFile(program, former) {
				t.Error("the rollback needed space for a copy of the previous agent")
			}
			full = false
			err := e.Run(t.Context())
			if o, _ := Read(e.Path); err != nil || o.Stage != RolledBack {
				t.Errorf("taken=%t: with space again: %+v, %v", taken, o, err)
			}
		})
	}
}

// The order still says Install, and the check fails although the new agent is in place.
func TestResumedInstallRollsBack(t *testing.T) {
	s := newServer(t)
	s.put("bootstrap", newProgram)
	s.put("env", newEnv)
	if err := errors.Join(os.Remove(s.path(hashOf(newProgram))), s.exchange().Run(t.Context())); err != nil {
		t.Fatal(err)
	}
	s.end(formerProgram, formerEnv)
}
