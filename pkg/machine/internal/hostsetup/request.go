// Package hostsetup makes the changes to a server's operating system that the agent's sandbox
// forbids. The agent writes a Request and starts a oneshot unit, which runs Server.Serve.
package hostsetup

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"
	"slices"

	"github.com/mustermetal/muster/pkg/machine/internal/hostfirewall"
)

// The files in a unit's directory.
const requestFile, replyFile = "request.json", "reply.json"

// maxFileSize limits a request or a reply.
const maxFileSize = 1 << 20

// Request lists the changes to make. Every change is idempotent.
type Request struct {
	Firewall       *Firewall `json:"firewall,omitempty"`
	NetworkManager bool      `json:"networkManager,omitempty"`
	DisableSwap    bool      `json:"disableSwap,omitempty"`
	Packages       []string  `json:"packages,omitempty"`
	// ProxyEnv is added to the package manager's environment. It may contain credentials.
	ProxyEnv []string `json:"proxyEnv,omitempty"`
}

// Firewall is the complete set of muster's rules in one firewall.
type Firewall struct {
	Name  string              `json:"name"`
	Rules []hostfirewall.Rule `json:"rules"`
}

type reply struct {
	Error string `json:"error,omitempty"`
}

var (
	// A trailing hyphen would make apt remove the package.
	packageName   = regexp.MustCompile(`^[a-z0-9][a-zA-Z0-9._+~-]{0,200}[a-zA-Z0-9]$`)
	proxyVariable = regexp.MustCompile(`^(?i:https?|no)_(?i:proxy)=[^\x00\n]*$`)
)

func (r Request) validate() error {
	for _, name := range r.Packages {
		if !packageName.MatchString(name) {
			return fmt.Errorf("invalid package name %.80q", name)
		}
	}
	if slices.ContainsFunc(r.ProxyEnv, func(v string) bool { return !proxyVariable.MatchString(v) }) {
		return errors.New("proxyEnv may only set HTTP_PROXY, HTTPS_PROXY and NO_PROXY")
	}
	if r.Firewall == nil {
		return nil
	}
	if name := r.Firewall.Name; name != hostfirewall.UFW && name != hostfirewall.Firewalld {
		return fmt.Errorf("unknown firewall %.80q: expected ufw or firewalld", name)
	}
	for _, rule := range r.Firewall.Rules {
		if err := rule.Validate(); err != nil {
			return err
		}
	}
	return nil
}

func readJSON(path string, into any) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	d := json.NewDecoder(io.LimitReader(f, maxFileSize))
	d.DisallowUnknownFields()
	if err := d.Decode(into); err != nil {
		return fmt.Errorf("reading %s: %w", path, err)
	}
	return nil
}
