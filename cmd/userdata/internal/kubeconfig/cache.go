package kubeconfig

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/rogpeppe/go-internal/lockedfile"

	"github.com/mustermetal/muster/pkg/input"
)

// retryAfter keeps every kubectl call from waiting for SSH while no control plane is reachable.
const retryAfter = time.Minute

// Credential is a client certificate with its key. Its times are by the workstation's clock, so a
// constant offset from the servers' clocks does not matter.
type Credential struct {
	Certificate string    `json:"certificate"`
	Key         string    `json:"key"`
	Obtained    time.Time `json:"obtained"`
	Renew       time.Time `json:"renew"`
	Expires     time.Time `json:"expires"`
}

// NewCredential returns a credential that is renewed after three quarters of its lifetime.
func NewCredential(certificate, key string, lifetime time.Duration) Credential {
	now := time.Now()
	return Credential{certificate, key, now, now.Add(lifetime / 4 * 3), now.Add(lifetime)}
}

// ExecCredential returns the object that kubectl expects from a credential plugin.
func (c Credential) ExecCredential() any {
	return fields{"apiVersion": execVersion, "kind": "ExecCredential", "status": fields{
		"clientCertificateData": c.Certificate, "clientKeyData": c.Key, "expirationTimestamp": c.Renew.UTC().Format(time.RFC3339),
	}}
}

// before also reports false if the clock was set back, because the age is then unknown.
func (c Credential) before(deadline time.Time) bool {
	now := time.Now()
	return now.Before(deadline) && !now.Before(c.Obtained)
}

// Cache is the path of a file that holds one credential.
type Cache string

// Put replaces the cached credential.
func (c Cache) Put(ctx context.Context, credential Credential) error {
	unlock, err := c.lock(ctx)
	if err != nil {
		return err
	}
	defer unlock()
	return c.write(credential)
}

// Get returns the cached credential, and renews it when it is due. Concurrent processes share one
// renewal. If the renewal fails, a credential that is still valid is returned with a warning.
func (c Cache) Get(ctx context.Context, warnings io.Writer, renew func() (Credential, error)) (Credential, error) {
	unlock, err := c.lock(ctx)
	if err != nil {
		return Credential{}, err
	}
	defer unlock()
	var cached Credential
	if data, err := input.ReadFile(string(c), input.MaxKey); err != nil || json.Unmarshal(data, &cached) != nil {
		cached = Credential{} // a missing or damaged file is replaced
	}
	if cached.before(cached.Renew) {
		return cached, nil
	}
	next, err := renew()
	if err != nil {
		if ctx.Err() != nil || !cached.before(cached.Expires.Add(-retryAfter)) {
			return Credential{}, err
		}
		fmt.Fprintf(warnings, "warning: the client certificate expires in %s, and renewing it failed: %v\n", time.Until(cached.Expires).Round(time.Second), err)
		next = cached
		next.Renew = time.Now().Add(retryAfter)
	}
	return next, c.write(next)
}

func (c Cache) write(credential Credential) error {
	data, err := json.Marshal(credential)
	if err != nil {
		return err
	}
	return replace(string(c), data, 0o600)
}

// lock takes a lock that the operating system releases if the process dies.
func (c Cache) lock(ctx context.Context) (unlock func(), err error) {
	if err := os.MkdirAll(filepath.Dir(string(c)), 0o700); err != nil {
		return nil, err
	}
	type result struct {
		unlock func()
		err    error
	}
	done := make(chan result)
	go func() { // the system call cannot be cancelled
		unlock, err := lockedfile.MutexAt(string(c) + ".lock").Lock()
		select {
		case done <- result{unlock, err}:
		case <-ctx.Done():
			if err == nil {
				unlock()
			}
		}
	}()
	select {
	case r := <-done:
		return r.unlock, r.err
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}
