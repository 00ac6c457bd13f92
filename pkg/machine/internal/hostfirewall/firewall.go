package hostfirewall

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/mustermetal/muster/pkg/internal/hostos"
	"github.com/mustermetal/muster/pkg/layout"
)

// The supported firewalls.
const (
	UFW       = "ufw"
	Firewalld = "firewalld"
)

// Units reports whether a systemd unit is active.
type Units interface {
	Active(ctx context.Context, unit string) (bool, error)
}

// Run runs a program and returns its output.
type Run func(ctx context.Context, name string, args ...string) ([]byte, error)

// Command is a program and its arguments.
type Command []string

// String returns the command as it is typed in a shell.
func (c Command) String() string {
	words := make([]string, len(c))
	for i, word := range c {
		if words[i] = word; strings.Contains(word, " ") { // arguments never contain single quotes
			words[i] = "'" + word + "'"
		}
	}
	return strings.Join(words, " ")
}

// Active returns the names of the firewalls that are filtering traffic.
func Active(ctx context.Context, root string, units Units) (names []string, err error) {
	// ufw.service is active even if ufw is disabled, and is not started by "ufw enable".
	if hostos.HasProgram(root, "ufw") && strings.EqualFold(hostos.Variable(hostos.Read(root, "/etc/ufw/ufw.conf"), "ENABLED"), "yes") {
		active, err := units.Active(ctx, "ufw.service")
		if err != nil {
			return nil, err
		}
		if active || len(hostos.Glob(root, layout.UnitDir+"/*.wants/ufw.service")) > 0 {
			names = append(names, UFW)
		}
	}
	if hostos.HasProgram(root, "firewall-cmd") {
		active, err := units.Active(ctx, "firewalld.service")
		if err != nil {
			return nil, err
		}
		if active {
			names = append(names, Firewalld)
		}
	}
	return names, nil
}

// Changes returns the commands that make muster's rules in an active firewall equal to rules.
// Other rules are never changed.
func Changes(root, name string, rules []Rule) []Command {
	if name == UFW {
		return ufwChanges(root, rules)
	}
	return firewalldChanges(root, rules, true)
}

// Removal returns the commands that remove muster's rules from all firewalls, active or not.
func Removal(ctx context.Context, root string, units Units) (commands []Command, err error) {
	if hostos.HasProgram(root, "ufw") {
		commands = ufwChanges(root, nil)
	}
	if hostos.HasProgram(root, "firewall-cmd") {
		running, err := units.Active(ctx, "firewalld.service")
		if err != nil {
			return nil, err
		}
		commands = append(commands, firewalldChanges(root, nil, running)...)
	}
	return commands, nil
}

// Blocks reports whether nothing in a firewall's configuration can admit a TCP port. It ignores
// source addresses, so that a server is never refused because of rules that an operator wrote.
func Blocks(root, name string, port uint16) bool {
	if name == UFW {
		return ufwBlocks(root, port)
	}
	return firewalldBlocks(root, port)
}

// Apply runs commands in order. After a failure, compute the remaining changes and apply them.
func Apply(ctx context.Context, root string, commands []Command, run Run) error {
	pending := filepath.Join(root, reloadPending)
	for _, c := range commands {
		if c[0] == "firewall-cmd" {
			if err := errors.Join(os.MkdirAll(filepath.Dir(pending), 0o700), os.WriteFile(pending, nil, 0o600)); err != nil {
				return err
			}
		}
		if _, err := run(ctx, c[0], c[1:]...); err != nil {
			return err
		}
	}
	if err := os.Remove(pending); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}
