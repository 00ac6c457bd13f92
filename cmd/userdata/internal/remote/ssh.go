package remote

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os/exec"
	"regexp"
	"strings"

	"github.com/mustermetal/muster/pkg/cli"
)

// Options are added to the user's ssh configuration.
type Options struct {
	User      string // the login user
	Config    string // the file for ssh -F
	AcceptNew bool   // record unknown host keys without asking
	Prompt    bool   // ssh may ask for confirmation, a passphrase or a password
}

// ErrHostKeyChanged ends a search: trying another server, or another name for the same one, would
// hide a possible attack.
var ErrHostKeyChanged = errors.New("the host key has changed or is revoked")

var (
	errUnknownKey = errors.New("the host key is not in known_hosts: add it, confirm it in a terminal, or pass --accept-new-host-keys")
	errLogin      = errors.New("set the login user with --ssh-user, and check that ssh-add -l lists your key")
	errSudo       = errors.New("log in as root, or allow this user to run sudo without a password")
)

// Hosts and users are restricted because ssh expands them into the shell text of a ProxyCommand.
var (
	hostPattern = regexp.MustCompile(`^\w[\w.-]{0,252}$`)
	userPattern = regexp.MustCompile(`^\w[\w.@-]{0,255}$`)
)

// IsHost reports whether text is an IP address, or a name that is safe to pass to ssh.
func IsHost(text string) bool {
	if a, err := netip.ParseAddr(text); err == nil {
		return a.Zone() == "" || hostPattern.MatchString(a.Zone())
	}
	return hostPattern.MatchString(text)
}

// IsUser reports whether text is a login name that is safe to pass to ssh.
func IsUser(text string) bool { return userPattern.MatchString(text) }

// args returns the arguments of ssh. shared is set for an address that leads to several servers.
func (o Options) args(host string, shared bool) []string {
	args := []string{"-T", "-a", "-x"}
	options := []string{
		"LogLevel=ERROR", // hides banners, but not the reason for a failure
		"ClearAllForwardings=yes", "RemoteCommand=none", "PermitLocalCommand=no", "ServerAliveInterval=5", "ServerAliveCountMax=4",
	}
	if !o.Prompt {
		options = append(options, "BatchMode=yes", "ConnectTimeout=10")
	}
	if shared { // recording one server's key would make the next server look like an attacker
		options = append(options, "StrictHostKeyChecking=yes", "UpdateHostKeys=no", "CheckHostIP=no", "ControlPath=none")
	} else if o.AcceptNew {
		options = append(options, "StrictHostKeyChecking=accept-new")
	}
	for _, option := range options {
		args = append(args, "-o", option)
	}
	if o.Config != "" {
		args = append(args, "-F", o.Config)
	}
	if o.User != "" {
		args = append(args, "-l", o.User)
	}
	return append(args, "--", host)
}

// isAlias reports whether the ssh configuration gives a name its own HostName.
func (o Options) isAlias(ctx context.Context, name string) bool {
	out, err := exec.CommandContext(ctx, "ssh", append([]string{"-G"}, o.args(name, false)...)...).Output()
	_, rest, found := strings.Cut(string(out), "\nhostname ")
	host, _, _ := strings.Cut(rest, "\n")
	return err == nil && found && !strings.EqualFold(strings.TrimSpace(host), name)
}

// dial logs in. ssh exits with 255 for every failure, so its messages are the only source of the reason.
func (o Options) dial(ctx context.Context, host string, shared bool) (*Session, error) {
	s, said, err := start(ctx, o.args(host, shared))
	changed := strings.Contains(said, "HOST IDENTIFICATION HAS CHANGED") || strings.Contains(said, "REVOKED HOST KEY")
	if err == nil && !changed {
		s.Name = host
		return s, nil
	} else if err == nil { // StrictHostKeyChecking=no only warns
		s.Close()
	}
	switch unverified := changed || strings.Contains(said, "Host key verification failed"); {
	case unverified && shared:
		return nil, errors.New("the control planes share this address, and known_hosts does not list the key of the one that responded; use a server's own address")
	case changed:
		return nil, cli.Exit(cli.Permission, fmt.Errorf("refusing to connect to %s: %w. If you reinstalled the server, remove its old key with ssh-keygen -R; to use another server, pass --on NAME. ssh reported:\n%s", host, ErrHostKeyChanged, said))
	case unverified:
		return nil, errUnknownKey
	case strings.Contains(said, "Permission denied (") || strings.Contains(said, "Too many authentication failures"):
		return nil, fmt.Errorf("%s; %w", strings.TrimSuffix(lastLine(said), "."), errLogin)
	case strings.Contains(lastLine(said), "sudo"):
		return nil, fmt.Errorf("%s; %w", lastLine(said), errSudo)
	case said == "" && errors.Is(err, errNotRun): // cloud images do this to root
		return nil, fmt.Errorf("%w; %w", err, errLogin)
	case said == "" && errors.Is(err, ErrLost): // ssh logs these failures only at LogLevel=INFO
		return nil, fmt.Errorf("the SSH connection was closed or timed out; run ssh -v %s for details", host)
	}
	lines := strings.Split(said, "\n") // with a jump host, the reason precedes the last line
	return nil, errors.New(cmp.Or(strings.Join(lines[max(0, len(lines)-3):], "; "), err.Error()))
}
