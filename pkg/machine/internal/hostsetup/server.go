package hostsetup

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/mustermetal/muster/pkg/durable"
	"github.com/mustermetal/muster/pkg/machine/internal/hostfirewall"
)

// Server carries out requests.
type Server struct {
	Root string // "/"; another directory in tests
	Log  io.Writer
	// Exec runs a program with additional environment variables, and returns its combined output.
	Exec    func(ctx context.Context, env []string, name string, args ...string) ([]byte, error)
	Swapoff func(path string) error
}

// NewServer returns the Server for this machine.
func NewServer(log io.Writer) Server {
	return Server{Root: "/", Log: log, Exec: execute, Swapoff: swapoff}
}

// Serve carries out the request in dir, and writes the reply there. It deletes the request first,
// because that may contain proxy credentials.
func (s Server) Serve(ctx context.Context, dir string) error {
	var r Request
	path := filepath.Join(dir, requestFile)
	err := readJSON(path, &r)
	if err = errors.Join(err, os.RemoveAll(path)); err == nil {
		err = s.Do(ctx, r)
	}
	var result reply
	if err != nil {
		result.Error = err.Error()
	}
	data, _ := json.Marshal(result) // a string always encodes
	return errors.Join(err, durable.WriteFile(filepath.Join(dir, replyFile), data, 0o600))
}

// Do validates a request and carries it out.
func (s Server) Do(ctx context.Context, r Request) error {
	if err := r.validate(); err != nil {
		return fmt.Errorf("invalid request: %w", err)
	}
	var errs []error
	if f := r.Firewall; f != nil {
		errs = append(errs, hostfirewall.Apply(ctx, s.Root, hostfirewall.Changes(s.Root, f.Name, f.Rules), func(ctx context.Context, name string, args ...string) ([]byte, error) {
			return nil, s.run(ctx, nil, append([]string{name}, args...)...)
		}))
	}
	if r.NetworkManager {
		errs = append(errs, s.configureNetworkManager(ctx))
	}
	if r.DisableSwap {
		errs = append(errs, s.disableSwap(ctx))
	}
	if len(r.Packages) > 0 {
		errs = append(errs, s.install(ctx, r.Packages, r.ProxyEnv))
	}
	return errors.Join(errs...)
}

// credentials matches the user and password in a URL, which package managers print in errors.
var credentials = regexp.MustCompile(`://[^/\s]*@`)

// run logs a command and its output. Its error quotes the end of the output.
func (s Server) run(ctx context.Context, env []string, command ...string) error {
	fmt.Fprintln(s.Log, "running", hostfirewall.Command(command))
	out, err := s.Exec(ctx, env, command[0], command[1:]...)
	text := strings.TrimSpace(credentials.ReplaceAllString(string(out), "://REDACTED@"))
	if text != "" {
		fmt.Fprintln(s.Log, text)
	}
	if err != nil {
		const quoted = 300
		return fmt.Errorf("%s: %w: %q", command[0], err, text[max(0, len(text)-quoted):])
	}
	return nil
}

// write creates or replaces a configuration file.
func (s Server) write(path, content string) error {
	at := filepath.Join(s.Root, path)
	if err := os.MkdirAll(filepath.Dir(at), 0o755); err != nil {
		return err
	}
	fmt.Fprintln(s.Log, "writing", path)
	return durable.WriteFile(at, []byte(content), 0o644)
}

func execute(ctx context.Context, env []string, name string, args ...string) ([]byte, error) {
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Env = append([]string{"PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", "HOME=/root", "LC_ALL=C.UTF-8"}, env...)
	return cmd.CombinedOutput()
}

// swapoff makes the system call directly, because minimal images lack the swapoff program.
func swapoff(path string) error {
	p, err := unix.BytePtrFromString(path)
	if err != nil {
		return err
	}
	if _, _, errno := unix.Syscall(unix.SYS_SWAPOFF, uintptr(unsafe.Pointer(p)), 0, 0); errno != 0 {
		return errno
	}
	return nil
}
