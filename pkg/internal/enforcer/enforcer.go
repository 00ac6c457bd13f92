// Package enforcer inspects the kernel state of kube-network-policies on this server, and removes
// what it leaves behind. The enforcer's pod stays Running when it cannot write its rules or open its
// queue, so only the kernel can tell whether NetworkPolicies are enforced.
package enforcer

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"
	"time"

	"github.com/google/nftables"
	"golang.org/x/sys/unix"
)

const (
	// Table is the enforcer's nftables table, in the inet family.
	Table = "kube-network-policies"
	// Queue is the netfilter queue on which it receives packets. Other programs default to 0.
	Queue = 98

	// fullQueue is a little less than the packets that fit into a socket buffer of the default size,
	// which fills before the queue does.
	fullQueue = 200

	queuesFile = "/proc/thread-self/net/netfilter/nfnetlink_queue"
)

// State is what the kernel has of the enforcer.
type State struct {
	Listening bool // a process reads Queue
	Rules     bool // Table has rules; the enforcer writes all or none
	Stuck     bool // Queue is full and not draining, so new connections bypass the enforcer
}

// Read returns the state in the calling thread's network namespace.
func Read(ctx context.Context) (State, error) {
	queues, err := os.ReadFile(queuesFile)
	if err != nil && !errors.Is(err, fs.ErrNotExist) { // the module is loaded on first use
		return State{}, fmt.Errorf("listing the netfilter queues: %w", err)
	}
	var s State
	var before QueueState
	before, s.Listening = parseQueue(string(queues))
	full := before.Waiting >= fullQueue
	if s.Rules, err = hasRules(); err != nil || s.Rules && !full || !s.Listening {
		return s, err
	}
	// A listing can be empty while the enforcer is replacing its table, and a burst can fill the queue.
	select {
	case <-ctx.Done():
	case <-time.After(50 * time.Millisecond):
	}
	s.Stuck = full && Backlog().Waiting == before.Waiting
	s.Rules, err = hasRules()
	return s, err
}

// QueueState counts the packets that are waiting in the queue, and all that have entered it.
type QueueState struct{ Waiting, Entered uint32 }

// Backlog reads the enforcer's queue. It is empty if there is no enforcer.
func Backlog() QueueState {
	queues, _ := os.ReadFile(queuesFile)
	q, _ := parseQueue(string(queues))
	return q
}

// parseQueue reads the columns queue number, port ID, packets waiting, copy mode, copy range, two drop
// counters and last packet ID.
func parseQueue(queues string) (q QueueState, found bool) {
	for line := range strings.Lines(queues) {
		var number, unused int64
		if _, err := fmt.Sscan(line, &number, &unused, &q.Waiting, &unused, &unused, &unused, &unused, &q.Entered); err == nil && number == Queue {
			return q, true
		}
	}
	return QueueState{}, false
}

// hasRules does not settle for the table, which is listed even during a transaction that the kernel rejects.
func hasRules() (bool, error) {
	rules, err := new(nftables.Conn).GetRules(table(), &nftables.Chain{Name: "postrouting"})
	if err != nil {
		return false, fmt.Errorf("listing the nftables table inet %s: %w", Table, err)
	}
	return len(rules) > 0, nil
}

func table() *nftables.Table { return &nftables.Table{Name: Table, Family: nftables.TableFamilyINet} }

// Track records in the file marker that muster's enforcer is enabled. Once it is disabled, Track waits
// for it to stop and deletes its table. Without a marker, the table belongs to an enforcer that the
// operator installed. Like the table, the marker must not survive a reboot.
func Track(ctx context.Context, marker string, enabled bool) error {
	_, err := os.Stat(marker)
	switch marked := err == nil; {
	case marked == enabled:
		return nil
	case enabled:
		return os.WriteFile(marker, nil, 0o600)
	}
	for {
		s, err := Read(ctx)
		if err != nil {
			return err
		}
		if !s.Listening {
			break
		}
		select {
		case <-ctx.Done():
			return nil // the next agent continues
		case <-time.After(2 * time.Second):
		}
	}
	var conn nftables.Conn
	conn.DelTable(table())
	if err := conn.Flush(); err != nil && !errors.Is(err, unix.ENOENT) {
		return fmt.Errorf("deleting the nftables table inet %s: %w", Table, err)
	}
	return os.Remove(marker)
}
