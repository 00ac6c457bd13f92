// Package corporate imitates a company network for tests: a real proxy (tinyproxy), a private CA,
// and registries that require a password.
package corporate

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/mustermetal/muster/test/rig/machine"
)

const insideVariable = "MUSTER_TEST_ISOLATED"

// Isolated runs a top-level test again in its own network and mount namespaces, and reports whether
// this is that run. There, /etc, /run, /opt and /var/lib are empty, and only loopback is up.
func Isolated(t *testing.T) bool {
	t.Helper()
	if os.Getenv(insideVariable) == t.Name() {
		return true
	}
	if _, err := exec.LookPath("tinyproxy"); err != nil || os.Geteuid() != 0 {
		t.Skip("this test needs root and tinyproxy")
	}
	t.Parallel()
	self, err := os.Open("/proc/self/exe") // the mounts may hide its path
	if err != nil {
		t.Fatal(err)
	}
	defer self.Close()
	const script = `ip link set lo up
for dir in /etc /run /opt /var/lib; do mount -n -t tmpfs -o mode=755 tmpfs $dir; done
echo 'hosts: files' >/etc/nsswitch.conf
echo '127.0.0.1 localhost' >/etc/hosts
exec /proc/self/fd/3 -test.v -test.timeout=3m -test.run "$0"`
	cmd := exec.CommandContext(t.Context(), "sh", "-ec", script, "^"+t.Name()+"$")
	cmd.Env, cmd.ExtraFiles = []string{insideVariable + "=" + t.Name(), "PATH=" + os.Getenv("PATH"), "HOME=" + os.Getenv("HOME")}, []*os.File{self}
	cmd.SysProcAttr = &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNS | syscall.CLONE_NEWNET, Pdeathsig: syscall.SIGKILL}
	runtime.LockOSThread() // see StartProxy
	defer runtime.UnlockOSThread()
	if out, err := cmd.CombinedOutput(); err != nil || !strings.Contains(string(out), "--- PASS: "+t.Name()) {
		t.Errorf("%v\n%s", err, out)
	}
	return false
}

// The proxy's credentials. tinyproxy allows few special characters in them.
const (
	ProxyUser     = "proxy-user"
	ProxyPassword = "pr0xy.pass_w0rd"
)

// BlockedHost is refused by the proxy.
const BlockedHost = "blocked.corp.test"

// Proxy is a running tinyproxy that requires a password.
type Proxy struct {
	// URL includes the credentials.
	URL string
	log string
}

// StartProxy runs tinyproxy on port 3128 of an address until the test ends. Only the proxy resolves
// mirror.corp.test, registry.corp.test and auth.corp.test, to its own loopback address. enter is an
// optional command that runs it in another network namespace.
func StartProxy(t *testing.T, address string, enter ...string) *Proxy {
	t.Helper()
	dir := t.TempDir()
	p := &Proxy{URL: fmt.Sprintf("http://%s:%s@%s:3128", ProxyUser, ProxyPassword, address), log: filepath.Join(dir, "log")}
	config := fmt.Sprintf("Listen %s\nPort 3128\nBasicAuth %s %s\nLogLevel Info\nFilter \"%s/filter\"\n", address, ProxyUser, ProxyPassword, dir)
	write := func(name, text string) error { return os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600) }
	if err := errors.Join(write("config", config), write("filter", BlockedHost+"\n"), write("hosts", "127.0.0.1 mirror.corp.test registry.corp.test auth.corp.test\n")); err != nil {
		t.Fatal(err)
	}
	argv := append(enter, "unshare", "--mount", "sh", "-ec", `mount -n --bind "$0/hosts" /etc/hosts; exec tinyproxy -d -c "$0/config" >"$0/log" 2>&1`, dir)
	cmd := exec.CommandContext(t.Context(), argv[0], argv[1:]...)
	cmd.Stderr, cmd.SysProcAttr = os.Stderr, &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	var running sync.WaitGroup
	running.Go(func() {
		// Pdeathsig is sent when the starting thread exits, which one that enters a namespace does.
		runtime.LockOSThread()
		if err := cmd.Run(); t.Context().Err() == nil {
			t.Errorf("tinyproxy exited: %v", err)
		}
	})
	t.Cleanup(running.Wait)
	AwaitLog(t, p.log, "Accepting connections")
	return p
}

var requestLine = regexp.MustCompile(`Request \(file descriptor \d+\): (\S+ \S+)`)

// Requests returns the method and target of each request so far, such as "CONNECT host:443".
func (p *Proxy) Requests(t *testing.T) (requests []string) {
	t.Helper()
	data, err := os.ReadFile(p.log)
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range requestLine.FindAllStringSubmatch(string(data), -1) {
		requests = append(requests, m[1])
	}
	return requests
}

// AwaitLog waits up to a minute for a program to write a text to its log file.
func AwaitLog(t *testing.T, file, text string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	var data []byte
	err := machine.Poll(ctx, text, func() bool {
		data, _ = os.ReadFile(file) // it may not exist yet
		return strings.Contains(string(data), text)
	})
	if err != nil {
		t.Fatalf("%v\n%s", err, data)
	}
}
