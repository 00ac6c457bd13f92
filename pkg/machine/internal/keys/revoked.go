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

// RevocationPollInterval is how often the agent looks whether there is another list: the
// directory's process writes it, or, on a worker, the agent itself.
const RevocationPollInterval = time.Second

// Revocations keeps the list of revoked instances as the file says.
type Revocations struct {
	path string
	list *revocation.List
	log  *slog.Logger
	seen fs.FileInfo
}

// openRevokedFile reads the file; none is an empty list. A damaged one is an error: this
// server would let somebody in whom it refused before.
func openRevokedFile(path string, log *slog.Logger) (*Revocations, error) {
	b := &Revocations{path: path, log: log, list: revocation.NewList(InstanceOf)}
	return b, b.read()
}

// read takes a file that changed.
func (b *Revocations) read() error {
	info, err := os.Stat(b.path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("looking for the revoked instances: %w", err)
	}
	if b.seen != nil && os.SameFile(b.seen, info) && b.seen.ModTime().Equal(info.ModTime()) && b.seen.Size() == info.Size() {
		return nil
	}
	data, err := os.ReadFile(b.path)
	if err != nil {
		return fmt.Errorf("reading the revoked instances: %w", err)
	}
	revoked, err := revocation.Parse(data)
	if err != nil {
		return fmt.Errorf("%s: %w (remove it: it is restored from the directory)", b.path, err)
	}
	b.seen = info
	for _, r := range revoked {
		if b.list.Check(r.Inst) == nil {
			b.log.Info("certificate revoked", "name", r.Name, "inst", r.Inst, "connections", b.list.Add(r.Inst))
		}
	}
	return nil
}

// Watch follows the file until ctx ends; forget closes this agent's own calls.
func (b *Revocations) Watch(ctx context.Context, forget func()) error {
	tick := time.NewTicker(RevocationPollInterval)
	defer tick.Stop()
	said, before := "", len(b.list.Insts())
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}
		err := b.read()
		if err == nil {
			said = ""
		} else if err.Error() != said {
			said = err.Error()
			b.log.Warn("the list of revoked instances stays as it was", "error", err)
		}
		if now := len(b.list.Insts()); now != before {
			before = now
			forget()
		}
	}
}

// Identify reads the caller, and refuses each request of one that was removed.
func (b *Revocations) Identify(cs tls.ConnectionState) (agent.Caller, error) {
	from, err := Identify(cs)
	if err == nil {
		err = b.list.Check(from.Inst)
	}
	return from, err
}

// List returns the revoked instances and their tracked connections.
func (b *Revocations) List() *revocation.List { return b.list }
