package test

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// runScript returns the output and the exit code of a command.
func runScript(t *testing.T, dir string, argv ...string) (string, int) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), argv[0], argv[1:]...)
	cmd.Dir = dir
	out, err := cmd.CombinedOutput()
	if cmd.ProcessState == nil {
		t.Fatal(err)
	}
	return string(out), cmd.ProcessState.ExitCode()
}

func TestPreflightReportsEveryProblem(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("only root can make the mounts of a machine that lacks things")
	}
	// A small disk and no cgroups. The test loads no kernel modules.
	const poor = `mount -t tmpfs -o size=2m small "$1" && mount -t tmpfs none /sys/fs/cgroup
		ln -s /bin/true "$1/modprobe" && cp preflight.sh "$1" && cd "$1" && PATH=$1:$PATH; `
	for name, c := range map[string]struct {
		script string
		code   int
		want   []string
	}{
		"root": {`./preflight.sh demo "$1/cache"`, 69, []string{"has 0 GiB free and needs 12 GiB", "set MUSTER_CACHE", "cgroup"}},
		"a user": {
			`setpriv --reuid=65534 bash -s demo /cache <preflight.sh`, 77, []string{"Run: sudo make demo"},
		},
		"an unprivileged container": {
			`setpriv --bounding-set=-sys_admin ./preflight.sh demo "$1/cache"`, 69,
			[]string{"needs 12", "Cannot create namespaces (unshare: ", "--privileged"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			out, code := runScript(t, "", "unshare", "--mount", "sh", "-ec", poor+c.script, "sh", t.TempDir())
			if code != c.code || strings.Count(out, "nothing was built") != 1 {
				t.Errorf("exit code %d, want %d and one message:\n%s", code, c.code, out)
			}
			for _, want := range c.want {
				if !strings.Contains(out, want) {
					t.Errorf("the message lacks %q:\n%s", want, out)
				}
			}
		})
	}
}

func TestReleaseCheckContinuesAfterAFailure(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "Makefile"), []byte("bad:\n\tfalse\ngood:\n\techo all=$(ALL)$(RUN)\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	script, err := filepath.Abs("release-check.sh")
	if err != nil {
		t.Fatal(err)
	}
	out, code := runScript(t, dir, "env", "RUN=leaked", script, "logs", "bad", "good ALL=1")
	if table := regexp.MustCompile(`\nbad +FAILED +\d+:\d\d +logs/bad.log\ngood ALL=1 +passed +\d+:\d\d +logs/good-ALL-1.log\n$`); code != 1 || !table.MatchString(out) {
		t.Errorf("exit code %d, want 1 and a table with both checks:\n%s", code, out)
	}
	if log, err := os.ReadFile(filepath.Join(dir, "logs/good-ALL-1.log")); !strings.Contains(string(log), "all=1\n") {
		t.Errorf("the log is %q, %v", log, err)
	}
	if out, code := runScript(t, dir, script, "logs", "good"); code != 0 {
		t.Errorf("exit code %d although every check passed:\n%s", code, out)
	}
}
