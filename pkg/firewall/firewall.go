// Package firewall maintains muster's nftables table over netlink. It neither reads nor
// changes any other table, and does not need nft(8).
//
// Floor 2, for muster's own programs.
package firewall

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/mustermetal/muster/pkg/input"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/metrics"
	"github.com/mustermetal/muster/pkg/plan"
)

// packetFilter reads and replaces muster's table.
type packetFilter interface {
	// Read returns the table, or nil if it does not exist.
	Read(ctx context.Context) (*table, error)
	// Replace replaces the table in one transaction. A nil table removes it.
	Replace(ctx context.Context, t *table) error
	// SetMembers replaces the elements of the members' sets in one transaction.
	SetMembers(ctx context.Context, sets memberSets) error
}

// Keeper keeps what the last Set asked for. Its methods may be called from several
// goroutines.
type Keeper struct {
	filter packetFilter
	watch  func(ctx context.Context, changed func()) error
	file   string
	lookup func(ctx context.Context, host string) ([]netip.Addr, error)
	log    *slog.Logger
	wake   chan struct{}

	mu      sync.Mutex
	desired *plan.Firewall // nil until the first Set: nothing is removed on no order
	order   string         // digest of what Set was given, before names were looked up
}

// New returns a keeper of this network namespace. stateFile remembers how the table
// looked when it was right; it belongs on a file system that a reboot empties, as
// the table is gone then too.
func New(stateFile string, log *slog.Logger) *Keeper {
	return &Keeper{filter: kernel{}, watch: watchKernel, lookup: lookup, file: stateFile, log: log, wake: make(chan struct{}, 1)}
}

// Set takes f as the new order and leaves it to Run to carry it out.
func (k *Keeper) Set(f plan.Firewall) {
	k.mu.Lock()
	k.desired, k.order = &f, tableFor(f).digest()
	k.mu.Unlock()
	select {
	case k.wake <- struct{}{}:
	default: // Run is about to look anyway
	}
}

// Look says whether the table is there, and whether it is as an agent's last pass left
// it after the order f. It writes nothing, and ignores the members' addresses.
func (k *Keeper) Look(ctx context.Context, f plan.Firewall) (there, right bool, err error) {
	have, err := k.filter.Read(ctx)
	if errors.Is(err, errUnsupported) && !f.Wanted() {
		return false, true, nil
	}
	if err != nil {
		return false, false, withRemedy(err, f)
	}
	if !f.Wanted() || have == nil {
		return have != nil, f.Wanted() == (have != nil), nil
	}
	m := k.recall()
	return true, m.Order == tableFor(f).digest() && m.Listing == have.digest(), nil
}

// List returns the table with its counters, in the format of nft list table. It returns
// an empty string if the table does not exist.
func List(ctx context.Context) (string, error) {
	have, err := existing(ctx, kernel{})
	return have.format(true), err
}

// Present says whether the table is there, whatever is in it.
func Present(ctx context.Context) (bool, error) {
	have, err := existing(ctx, kernel{})
	return have != nil, err
}

// Remove deletes the table, and reports whether it existed.
func Remove(ctx context.Context) (bool, error) {
	return remove(ctx, kernel{})
}

func remove(ctx context.Context, filter packetFilter) (bool, error) {
	have, err := existing(ctx, filter)
	if have == nil {
		return false, err
	}
	return true, filter.Replace(ctx, nil)
}

// existing reads the table. A kernel without nf_tables has none, which is not an error.
func existing(ctx context.Context, filter packetFilter) (*table, error) {
	have, err := filter.Read(ctx)
	if errors.Is(err, errUnsupported) {
		return nil, nil
	}
	return have, err
}

// withRemedy tells the operator what to do about a kernel that cannot hold the table for f.
func withRemedy(err error, f plan.Firewall) error {
	if !errors.Is(err, errUnsupported) {
		return err
	}
	disable := ", or set spec.network.firewall.mode: off"
	if f.MembersOnly {
		disable = ""
	} else if !f.On {
		disable = ", or remove spec.network.firewall.metadata"
	}
	return fmt.Errorf("%w: run modprobe -a nf_tables nft_ct nft_fib_inet nft_reject_inet; if a module is missing, install the package "+
		"linux-image-$(uname -r) on Debian, linux-modules-$(uname -r) on Ubuntu or kernel-modules-core-$(uname -r) on the RHEL family%s", err, disable)
}

// pass compares and writes, once.
func (k *Keeper) pass(ctx context.Context) (member.FirewallStatus, error) {
	k.mu.Lock()
	f, order := k.desired, k.order
	k.mu.Unlock()
	if f == nil {
		return member.FirewallStatus{}, nil
	}
	if !f.Wanted() {
		removed, err := remove(ctx, k.filter)
		if err != nil {
			return failed(err), err
		}
		if removed {
			k.log.Info("firewall removed", "table", Table)
		}
		return member.FirewallStatus{State: member.FirewallOff, Reason: f.Why}, nil
	}
	if f.MetadataName != "" {
		f = k.resolve(ctx, f)
	}
	err := withRemedy(k.ensure(ctx, order, tableFor(*f)), *f)
	switch {
	case err == nil && f.On:
		return member.FirewallStatus{State: member.FirewallOn}, nil
	case err == nil:
		return member.FirewallStatus{State: member.FirewallOff, Reason: f.Why}, nil
	case f.On:
		return failed(err), err
	}
	// It is no worse than off, which is what this server's ports are.
	return member.FirewallStatus{State: member.FirewallOff, Reason: f.Why + "; pods can reach the metadata service: " + err.Error()}, err
}

// resolve adds what the name of the metadata service stands for now. What it stood
// for before stays: a name with many addresses gives them in turn.
func (k *Keeper) resolve(ctx context.Context, f *plan.Firewall) *plan.Firewall {
	addrs, err := k.lookup(ctx, f.MetadataName)
	if err != nil {
		k.log.Debug("cannot resolve the metadata service address to block it for pods", "error", err)
		return f
	}
	more := *f
	for _, a := range addrs {
		more = more.WithMetadataService(a, f.MetadataPort)
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.desired == f { // no other order came meanwhile
		k.desired = &more
	}
	return &more
}

// lookup asks the server's resolver.
func lookup(ctx context.Context, host string) ([]netip.Addr, error) {
	const timeout = 5 * time.Second
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return net.DefaultResolver.LookupNetIP(ctx, "ip", host)
}

func failed(err error) member.FirewallStatus {
	return member.FirewallStatus{State: member.FirewallFailed, Reason: err.Error()}
}

// ensure writes want, unless the table is unchanged since want was last written. It compares
// with what was read back then, and not with want itself: otherwise a kernel that reports a
// rule differently would cause endless rewrites.
func (k *Keeper) ensure(ctx context.Context, order string, want *table) error {
	right := memory{Version: memoryVersion, Order: order, Script: want.digest()}
	have, err := k.filter.Read(ctx)
	if err != nil {
		return err
	}
	right.Listing = have.digest()
	if have != nil && k.recall() == right {
		if have.members.equal(want.members) {
			return nil
		}
		return k.filter.SetMembers(ctx, want.members)
	}
	if err := k.filter.Replace(ctx, want); err != nil {
		return err
	}
	k.log.Info("firewall written", "table", Table, "existed", have != nil, "event", metrics.FirewallWritten)
	have, err = k.filter.Read(ctx)
	if err != nil {
		return err
	}
	right.Listing = have.digest()
	return k.remember(right)
}

// memory is the content of the state file. Agents that used nft(8) hashed other texts. Each
// kind of agent therefore sees the other's table as changed, and replaces it once.
type memory struct {
	Version int    `json:"version"`
	Order   string `json:"order"`   // sha256 of the planned table, before name resolution
	Script  string `json:"script"`  // sha256 of the table that was written
	Listing string `json:"listing"` // sha256 of the table that was read back
}

const memoryVersion = 2

func digest(text string) string {
	sum := sha256.Sum256([]byte(text))
	return hex.EncodeToString(sum[:])
}

// recall returns what is remembered. What cannot be read is nothing: the table is
// then written once more, which changes nothing that is right.
func (k *Keeper) recall() memory {
	var m memory
	b, err := input.ReadState(k.file)
	if err != nil || json.Unmarshal(b, &m) != nil || m.Version != memoryVersion {
		return memory{}
	}
	return m
}

// remember is not fsynced: a power loss takes the table with it.
func (k *Keeper) remember(m memory) error {
	b, err := json.Marshal(m)
	if err != nil {
		return fmt.Errorf("saving the firewall state: %w", err)
	}
	tmp, err := os.CreateTemp(filepath.Dir(k.file), filepath.Base(k.file)+".*")
	if err != nil {
		return fmt.Errorf("saving the firewall state: %w", err)
	}
	_, err = tmp.Write(append(b, '\n'))
	err = errors.Join(err, tmp.Close())
	if err == nil {
		err = os.Rename(tmp.Name(), k.file)
	}
	if err != nil {
		return fmt.Errorf("saving the firewall state: %w", errors.Join(err, os.Remove(tmp.Name())))
	}
	return nil
}
