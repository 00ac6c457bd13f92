// Package capped runs a command as a real process under a memory cap, and checks that it handles an
// oversized, endless or costly input quickly.
package capped

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"
)

const (
	maxMemoryKiB = 512 << 10
	maxCPU       = 2 * time.Second
	maxMessages  = 256 << 10
)

// Case is a shell command, and its expected exit code and part of its standard error.
type Case struct {
	Command string
	Code    int
	Stderr  string
}

// Run runs each case in a directory that has the files, and also zero, a link to /dev/zero.
func Run(t *testing.T, files map[string]string, cases []Case) {
	if info, ok := debug.ReadBuildInfo(); ok && slices.Contains(info.Settings, debug.BuildSetting{Key: "-race", Value: "true"}) {
		t.Skip("the race detector needs more memory than the cap")
	}
	dir := t.TempDir()
	must := func(err error) {
		if err != nil {
			t.Fatal(err)
		}
	}
	must(os.Symlink("/dev/zero", filepath.Join(dir, "zero")))
	for name, content := range files {
		must(os.MkdirAll(filepath.Dir(filepath.Join(dir, name)), 0o700))
		must(os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600))
	}
	for _, c := range cases {
		t.Run(c.Command, func(t *testing.T) {
			t.Parallel()
			c.run(t, dir)
		})
	}
}

func (c Case) run(t *testing.T, dir string) {
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	// Go reserves more address space than the cap, so -d is used and not -v.
	cmd := exec.CommandContext(ctx, "sh", "-c", fmt.Sprintf("ulimit -d %d && ulimit -t 10 || exit 99; %s", maxMemoryKiB, c.Command))
	var stderr bytes.Buffer
	cmd.Dir, cmd.Stderr = dir, &stderr
	cmd.Env = append(os.Environ(), "GOMAXPROCS=2", "GOGC=100", "XDG_CACHE_HOME="+t.TempDir())
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	if err := cmd.Run(); cmd.ProcessState == nil {
		t.Fatal(err)
	}
	state := cmd.ProcessState
	if state.ExitCode() != c.Code || !strings.Contains(stderr.String(), c.Stderr) {
		t.Errorf("exit code %d and %.400q, expected %d and %q", state.ExitCode(), stderr.String(), c.Code, c.Stderr)
	}
	if stderr.Len() > maxMessages {
		t.Errorf("printed %d bytes of messages", stderr.Len())
	}
	used := state.UserTime() + state.SystemTime()
	t.Logf("CPU time: %s", used)
	if used > maxCPU {
		t.Errorf("used %s of CPU time, limit %s", used, maxCPU)
	}
}

// Numbered joins count copies of format, each formatted with its index.
func Numbered(count int, format string) string {
	var b strings.Builder
	for i := range count {
		fmt.Fprintf(&b, format, i)
	}
	return b.String()
}

// AliasBomb returns YAML keys that expand to a billion values.
func AliasBomb() string {
	text := "a0: &a0 [x]\n"
	for i := range 9 {
		text += fmt.Sprintf("a%d: &a%[1]d [%s]\n", i+1, strings.Repeat(fmt.Sprintf("*a%d, ", i), 10))
	}
	return text
}
