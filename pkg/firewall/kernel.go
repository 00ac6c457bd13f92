package firewall

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"github.com/google/nftables/userdata"
	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"
)

// errUnsupported means that the kernel cannot hold the table.
var errUnsupported = errors.New("the kernel lacks nf_tables or one of its modules")

const (
	// netlinkTimeout bounds one read or write of the table, which takes milliseconds. If the kernel
	// aborts a batch early, the library waits for replies that never arrive.
	netlinkTimeout = 10 * time.Second
	// socketBuffer must hold a whole batch, and the replies to all of its messages. The default is
	// too small for a few hundred rules. It is only a limit, and allocates no memory.
	socketBuffer = 64 << 20
)

// kernel is nf_tables in the calling thread's network namespace.
type kernel struct{}

// Replace implements packetFilter.
func (kernel) Replace(ctx context.Context, t *table) error {
	// ENOENT is the kernel's reply to an expression whose module it cannot load.
	return explain("write", replace(ctx, t), unix.ENOENT, unix.EOPNOTSUPP)
}

// Read implements packetFilter.
func (kernel) Read(ctx context.Context) (*table, error) {
	t, err := read(ctx)
	// EINVAL is nfnetlink's reply to a request for a subsystem whose module it cannot load.
	return t, explain("read", err, unix.EINVAL)
}

// explain reduces err to its first errno, because the library reports one error for each message of
// a batch. unsupported lists the errnos that indicate a missing module.
func explain(verb string, err error, unsupported ...unix.Errno) error {
	var errno unix.Errno
	switch {
	case err == nil:
		return nil
	case !errors.As(err, &errno):
	case errno == unix.EPROTONOSUPPORT || errno == unix.EAFNOSUPPORT || slices.Contains(unsupported, errno):
		err = fmt.Errorf("%w (%w)", errUnsupported, errno)
	case errno == unix.EPERM:
		err = fmt.Errorf("%w: this requires root with CAP_NET_ADMIN, and no other process may own the table", errno)
	default:
		err = errno
	}
	return fmt.Errorf("cannot %s the nftables table inet %s: %w", verb, Table, err)
}

// interruptWhenDone makes the socket's operations fail once ctx is done.
func interruptWhenDone(ctx context.Context, c *netlink.Conn) {
	context.AfterFunc(ctx, func() {
		_ = c.SetDeadline(time.Now()) // fails only if the socket is already closed
	})
}

// replace sends one batch. The kernel applies all of it or nothing, so packets see either the old
// table or the new one.
func replace(ctx context.Context, t *table) error {
	return transact(ctx, func(b *batch) error {
		b.conn.AddTable(b.table) // deleting a table that does not exist would fail
		b.conn.DelTable(b.table)
		if t == nil {
			return nil
		}
		return b.add(t)
	})
}

// transact commits the messages that fill adds, in one transaction.
func transact(ctx context.Context, fill func(*batch) error) error {
	ctx, cancel := context.WithTimeout(ctx, netlinkTimeout)
	defer cancel()
	conn, err := nftables.New(nftables.WithSockOptions(func(c *netlink.Conn) error {
		interruptWhenDone(ctx, c)
		// Larger buffers matter only for large tables, and the batch then fails with its own error.
		_, _ = c.SetWriteBuffer(socketBuffer), c.SetReadBuffer(socketBuffer)
		return nil
	}))
	if err != nil {
		return err
	}
	b := batch{conn: conn, table: &nftables.Table{Family: nftables.TableFamilyINet, Name: Table}}
	if err := fill(&b); err != nil {
		return err
	}
	return conn.Flush()
}

// batch collects the messages of one transaction.
type batch struct {
	conn  *nftables.Conn
	table *nftables.Table
	sets  uint32
}

func (b *batch) add(t *table) error {
	b.conn.AddTable(b.table)
	for _, ip := range families {
		if addresses, ok := t.members[ip.members]; ok {
			set := b.memberSet(ip)
			if err := errors.Join(b.conn.AddSet(set, nil), b.addMembers(set, addresses)); err != nil {
				return err
			}
		}
	}
	for _, c := range t.chains { // before any rule, because a jump needs its target
		added := &nftables.Chain{Table: b.table, Name: c.name}
		if c.hook != nil {
			added.Type, added.Policy = nftables.ChainTypeFilter, new(nftables.ChainPolicyAccept)
			added.Hooknum, added.Priority = new(nftables.ChainHook(c.hook.number)), new(nftables.ChainPriority(c.hook.priority))
		}
		b.conn.AddChain(added)
	}
	for _, c := range t.chains {
		for _, r := range c.rules {
			if err := b.addRule(c.name, r); err != nil {
				return err
			}
		}
	}
	return nil
}

func (b *batch) addRule(chain string, r rule) error {
	added := &nftables.Rule{Table: b.table, Chain: &nftables.Chain{Name: chain}}
	if r.comment != "" {
		added.UserData = userdata.AppendString(nil, userdata.TypeComment, r.comment)
	}
	for _, e := range r.exprs {
		if s, ok := e.(*inSet); ok {
			// The kernel fills in the name. The library would take the ID from a global counter without a lock.
			b.sets++
			elements, intervalSet := toElements(s.intervals)
			set := &nftables.Set{Table: b.table, ID: b.sets, Name: "__set%d", Anonymous: true, Constant: true, Interval: intervalSet, KeyType: s.key}
			if err := b.conn.AddSet(set, elements); err != nil {
				return err
			}
			e = &expr.Lookup{SourceRegister: register, SetName: set.Name, SetID: set.ID}
		}
		added.Exprs = append(added.Exprs, e)
	}
	b.conn.AddRule(added)
	return nil
}
