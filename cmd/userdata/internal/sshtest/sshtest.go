// Package sshtest provides servers for tests of the SSH transport. Each connection runs a real sshd
// in inetd mode, as the ProxyCommand of a real ssh, so no address is ever contacted.
package sshtest

import (
	_ "embed" // for boot.sh
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mustermetal/muster/pkg/layout"
)

// ID is the cluster ID of the servers.
const ID = "5b0c6d1f9e2a47b88c3d4e5f60718293"

// Shells are login users, each named after its shell, that can use sudo. The user guest cannot.
var Shells = []string{"dash", "bash", "zsh", "fish", "tcsh"}

//go:embed boot.sh
var bootScript string

// Rack is a set of servers, and an ssh configuration in which all other hosts refuse connections.
type Rack struct {
	Config, KnownHosts string

	t   *testing.T
	dir string
}

// New skips the test if this machine cannot run the servers.
func New(t *testing.T) *Rack {
	t.Helper()
	for _, program := range []string{"ssh", "/usr/sbin/sshd", "sudo"} {
		if _, err := exec.LookPath(program); err != nil {
			t.Skipf("%v; run test/need.sh test", err)
		}
	}
	if err := exec.CommandContext(t.Context(), "unshare", "--mount", "true").Run(); err != nil {
		t.Skipf("mount namespaces require root: %v", err)
	}
	dir, err := os.MkdirTemp("/tmp", "ssh") //nolint:usetesting // socket paths must be short
	r := &Rack{Config: dir + "/config", KnownHosts: dir + "/known_hosts", t: t, dir: dir}
	r.must(err)
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	r.newKey(dir + "/key")
	r.write(dir+"/boot.sh", bootScript, 0o755)
	r.write(r.KnownHosts, "", 0o600)
	r.write(r.Config, fmt.Sprintf(`Host *
IdentityFile %s/key
IdentityAgent none
UserKnownHostsFile %s
GlobalKnownHostsFile /dev/null
KexAlgorithms curve25519-sha256
ProxyCommand false
`, dir, r.KnownHosts), 0o600)
	return r
}

// Configure adds settings for a host pattern. They take precedence over earlier ones.
func (r *Rack) Configure(pattern string, settings ...string) {
	r.write(r.Config, "Host "+pattern+"\n"+strings.Join(settings, "\n")+"\n"+r.Read(r.Config), 0o600)
}

// PowerOff makes new connections to a host pattern hang.
func (r *Rack) PowerOff(pattern string) { r.Configure(pattern, "ProxyCommand sed d") }

// Server has its own /etc, /run, /opt, /var/lib and /var/tmp.
type Server struct {
	Root  string
	Agent net.Listener // the agent's socket

	rack *Rack
}

// Add creates a server whose host key is known. Names that start with cp are control planes.
func (r *Rack) Add(name, address string) *Server {
	s := &Server{Root: filepath.Join(r.dir, name), rack: r}
	for _, dir := range []string{"scratch", "run/sshd", "run/muster", "var/tmp", "usr/local/bin"} {
		r.must(os.MkdirAll(filepath.Join(s.Root, dir), 0o755))
	}
	passwd := "root:*:0:0::/opt/home:/bin/sh\nsshd:*:99:99::/:/bin/false\nguest:*:999:999::/opt/home:/bin/sh\n"
	for i, shell := range Shells {
		passwd += fmt.Sprintf("%s:*:%d:1000::/opt/home:/bin/%[1]s\n", shell, 1000+i)
	}
	for path, content := range map[string]string{
		"/etc/passwd": passwd, "/etc/shadow": "", "/etc/nsswitch.conf": "passwd: files\ngroup: files\nhosts: files\n",
		"/etc/pam.d/sudo":      "auth required pam_deny.so\naccount required pam_permit.so\nsession required pam_permit.so\n",
		"/etc/sudoers":         "Defaults secure_path=/usr/bin:/bin, use_pty, !fqdn, !syslog\n%#1000 ALL=(ALL) NOPASSWD: ALL\n",
		"/etc/authorized_keys": r.Read(r.dir + "/key.pub"),
		"/etc/banner":          "Authorised use only\n",
		"/opt/home/.ssh/rc":    "printf 'noise from an rc file'; echo more noise >&2\n",
		"/sshd_config":         "HostKey " + s.Root + "/key\nAuthorizedKeysFile /etc/authorized_keys\nStrictModes no\nPasswordAuthentication no\nBanner /etc/banner\n",
		layout.ClusterFile:     "spec:\n  id: " + ID + "\n",
		layout.Device:          fmt.Sprintf(`{"device": {"hostname": %q}}`, name),
	} {
		s.Write(path, content)
	}
	if strings.HasPrefix(name, "cp") {
		s.Write(layout.AdminConf, "")
	}
	s.Install(`printf '[%s]' "$@"; cat`)
	s.ChangeHostKey()
	s.Trust(address)
	s.Route(address)
	var err error
	s.Agent, err = new(net.ListenConfig).Listen(r.t.Context(), "unix", s.Root+layout.Socket)
	r.must(err)
	r.t.Cleanup(func() { _ = s.Agent.Close() })
	return s
}

// Command serves one SSH connection on its standard input and output.
func (s *Server) Command() []string {
	return []string{"unshare", "--mount", s.rack.dir + "/boot.sh", s.Root}
}

// Route makes a host lead to this server.
func (s *Server) Route(host string) {
	s.rack.Configure(host, "ProxyCommand "+strings.Join(s.Command(), " "))
}

// Trust adds this server's key to known_hosts.
func (s *Server) Trust(host string) {
	r := s.rack
	r.write(r.KnownHosts, r.Read(r.KnownHosts)+host+" "+r.Read(s.Root+"/key.pub"), 0o600)
}

// ChangeHostKey generates a new host key.
func (s *Server) ChangeHostKey() { s.rack.newKey(s.Root + "/key") }

// Write creates a file on the server.
func (s *Server) Write(path, content string) { s.rack.write(s.Root+path, content, 0o644) }

// Install makes a shell script the server's bootstrap program, outside sudo's secure_path.
func (s *Server) Install(script string) {
	s.rack.write(s.Root+layout.Opt.Agent(), "#!/bin/sh\n"+script+"\n", 0o755)
}

// Read returns the content of a file on this machine.
func (r *Rack) Read(path string) string {
	data, err := os.ReadFile(path)
	r.must(err)
	return string(data)
}

func (r *Rack) newKey(path string) {
	r.must(os.RemoveAll(path))
	r.must(exec.CommandContext(r.t.Context(), "ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", path).Run())
}

func (r *Rack) write(path, content string, mode os.FileMode) {
	r.must(os.MkdirAll(filepath.Dir(path), 0o755))
	r.must(os.WriteFile(path+".new", []byte(content), mode))
	r.must(os.Rename(path+".new", path))
}

func (r *Rack) must(err error) {
	if r.t.Helper(); err != nil {
		r.t.Fatal(err)
	}
}
