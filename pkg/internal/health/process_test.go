package health

import (
	"fmt"
	"os"
	"os/exec"
	"syscall"
	"testing"
	"time"
)

func TestProcessActivity(t *testing.T) {
	p := process{name: fmt.Sprint("health-", os.Getpid())}
	cmd := exec.CommandContext(t.Context(), "sh", "-c", `printf %s "$0" >/proc/self/comm; read line; while :; do :; done`, p.name)
	stdin, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	defer cmd.Wait()
	defer cmd.Process.Kill()
	expect := func(want activity) {
		t.Helper()
		for deadline := time.Now().Add(time.Minute); p.sample() != want; <-time.After(10 * time.Millisecond) {
			if time.Now().After(deadline) {
				t.Fatalf("activity %d, want %d", p.sample(), want)
			}
		}
	}
	expect(idle)
	fmt.Fprintln(stdin)
	expect(working)
	cmd.Process.Signal(syscall.SIGSTOP)
	expect(stopped)
	cmd.Process.Kill()
	expect(absent)
}
