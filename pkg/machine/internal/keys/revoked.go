package keys

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"time"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/revocation"
)

// RevocationPollInterval is how often the agent checks the file for changes. The directory process
// writes it on control planes, and the agent on workers.
const RevocationPollInterval = time.Second

// Revocations keeps the list of revoked instances in sync with its file.
type Revocations struct {
	path string
	list *revocation.List
	log  *slog.Logger
	seen fs.FileInfo
}

// openRevocations reads the file; a missing file is an empty list. A corrupt file is an error,
// because this server would otherwise accept an instance that it had rejected.
func openRevocations(path string, log *slog.Logger) (*Revocations, error) {
	r := &Revocations{path: path, log: log, list: revocation.NewList(InstanceOf)}
	return r, r.read()
}

// read reloads the file if it has changed.
func (r *Revocations) read() error {
	info, err := os.Stat(r.path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("checking the revocation list: %w", err)
	}
	if r.seen != nil && os.SameFile(r.seen, info) && r.seen.ModTime().Equal(info.ModTime()) && r.seen.Size() == info.Size() {
		return nil
	}
	data, err := os.ReadFile(r.path)
	if err != nil {
		return fmt.Errorf("reading the revocation list: %w", err)
	}
	revoked, err := revocation.Parse(data)
	if err != nil {
		return fmt.Errorf("%s: %w (remove it, and it will be recreated from the directory)", r.path, err)
	}
	r.seen = info
	for _, entry := range revoked {
		if r.list.Check(entry.Inst) == nil {
			r.log.Info("certificate revoked", "name", entry.Name, "inst", entry.Inst, "connections", r.list.Add(entry.Inst))
		}
	}
	return nil
}

// Watch polls the file until ctx is done. It calls forget to close the agent's outgoing
// connections when the list changes.
func (r *Revocations) Watch(ctx context.Context, forget func()) error {
	tick := time.NewTicker(RevocationPollInterval)
	defer tick.Stop()
	lastError, before := "", len(r.list.Insts())
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}
		err := r.read()
		if err == nil {
			lastError = ""
		} else if err.Error() != lastError {
			lastError = err.Error()
			r.log.Warn("cannot reload the revocation list; keeping the previous one", "error", err)
		}
		if now := len(r.list.Insts()); now != before {
			before = now
			forget()
		}
	}
}

// Identify identifies the caller, and rejects every request from a revoked instance.
func (r *Revocations) Identify(cs tls.ConnectionState) (agent.Caller, error) {
	from, err := Identify(cs)
	if err == nil {
		err = r.list.Check(from.Inst)
	}
	return from, err
}

// List returns the revoked instances and their tracked connections.
func (r *Revocations) List() *revocation.List { return r.list }
