package gossip

import (
	"bytes"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"time"
)

// SetKeys changes the keys of a running group: the first is used, all are accepted. Whoever has
// one of knock is told who the members are, and is not listened to.
func (g *Group) SetKeys(keys, knock [][]byte) error {
	door, err := newKnockKeys(knock)
	other := !bytes.Equal(g.keyring.GetPrimaryKey(), keys[0])
	for _, key := range keys {
		err = errors.Join(err, g.keyring.AddKey(key))
	}
	if err = errors.Join(err, g.keyring.UseKey(keys[0])); err != nil {
		return fmt.Errorf("gossip: changing keys: %w", err)
	}
	g.knock.Store(&door)
	for _, key := range slices.Backward(slices.Clone(g.keyring.GetKeys())) {
		if !slices.ContainsFunc(keys, func(k []byte) bool { return bytes.Equal(k, key) }) {
			err = errors.Join(err, g.keyring.RemoveKey(key))
		}
	}
	if other {
		select {
		case g.rekeyed <- struct{}{}:
		default:
		}
	}
	return err
}

// guest is a member without the member key: it was off while the door closed, or its agent is of
// an earlier release. It is in sight while it asks whether this server is alive.
type guest struct {
	Peer
	leaves *time.Timer
}

// hearGuest takes a sign of life, if it comes from the address of that member.
func (g *Group) hearGuest(inst string, from net.Addr) {
	at, err := netip.ParseAddrPort(from.String())
	if err != nil || g.config.Member == nil {
		return
	}
	p, known := g.config.Member(inst)
	if !known || p.Address != at.Addr().Unmap() {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	// It asks one server a second, in an order that changes.
	stay := 15*time.Second + 2*time.Second*time.Duration(len(g.peers)+len(g.guests))
	if there, is := g.guests[inst]; is && there.leaves.Reset(stay) {
		return
	}
	g.guests[inst] = guest{p, time.AfterFunc(stay, func() {
		g.mu.Lock()
		delete(g.guests, inst)
		g.mu.Unlock()
		g.changed()
	})}
	g.changed()
}
