package rig

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"time"

	"github.com/mdlayher/arp"
	"github.com/mdlayher/ndp"

	"github.com/mustermetal/muster/test/faults/fabric"
)

// replyWindow is how long Answering collects replies.
const replyWindow = 500 * time.Millisecond

// Answering sends one ARP request or neighbour solicitation from the client on the bridge, and
// returns the sorted MAC addresses of all hosts that reply.
func (r *Rig) Answering(a netip.Addr) (macs []string, err error) {
	client := r.OnLink()
	err = fabric.In(client.Namespace(), func() error {
		link, err := net.InterfaceByName(clientLink)
		if err != nil {
			return err
		}
		if a.Is4() {
			macs, err = arpReplies(link, a)
		} else {
			macs, err = advertisements(link, client.Addr6, a)
		}
		return err
	})
	if !errors.Is(err, os.ErrDeadlineExceeded) {
		return nil, fmt.Errorf("resolving %s on the LAN: %w", a, err)
	}
	slices.Sort(macs)
	return slices.Compact(macs), nil
}

// Holder returns the server that answers for an address on the LAN. It fails unless exactly one
// host answers.
func (r *Rig) Holder(a netip.Addr) (*Server, error) {
	macs, err := r.Answering(a)
	if err != nil {
		return nil, err
	}
	for _, s := range r.Servers() {
		if slices.Equal(macs, []string{s.MAC}) {
			return s, nil
		}
	}
	return nil, fmt.Errorf("expected one server to answer for %s, but the replies came from %v", a, macs)
}

// arpReplies reads until replyWindow has passed, so it always returns an error.
func arpReplies(link *net.Interface, a netip.Addr) (macs []string, err error) {
	c, err := arp.Dial(link)
	if err != nil {
		return nil, err
	}
	defer c.Close() //nolint:errcheck // nothing is buffered
	if err := errors.Join(c.Request(a), c.SetReadDeadline(time.Now().Add(replyWindow))); err != nil {
		return nil, err
	}
	for {
		p, _, err := c.Read()
		if err != nil {
			return macs, err
		}
		if p.Operation == arp.OperationReply && p.SenderIP == a {
			macs = append(macs, p.SenderHardwareAddr.String())
		}
	}
}

// advertisements is arpReplies for IPv6.
func advertisements(link *net.Interface, from, a netip.Addr) (macs []string, err error) {
	group, err := ndp.SolicitedNodeMulticast(a)
	if err != nil {
		return nil, err
	}
	c, _, err := ndp.Listen(link, ndp.Addr(from.String()))
	if err != nil {
		return nil, err
	}
	defer c.Close() //nolint:errcheck // nothing is buffered
	ask := &ndp.NeighborSolicitation{TargetAddress: a, Options: []ndp.Option{&ndp.LinkLayerAddress{Direction: ndp.Source, Addr: link.HardwareAddr}}}
	if err := errors.Join(c.WriteTo(ask, nil, group), c.SetReadDeadline(time.Now().Add(replyWindow))); err != nil {
		return nil, err
	}
	for {
		m, _, _, err := c.ReadFrom()
		if err != nil {
			return macs, err
		}
		if reply, ok := m.(*ndp.NeighborAdvertisement); ok && reply.TargetAddress == a {
			for _, option := range reply.Options {
				if o, ok := option.(*ndp.LinkLayerAddress); ok {
					macs = append(macs, o.Addr.String())
				}
			}
		}
	}
}
