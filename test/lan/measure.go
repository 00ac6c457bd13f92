package lan

import (
	"bufio"
	"context"
	"errors"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/mdlayher/arp"
	"github.com/mdlayher/ndp"
	"golang.org/x/net/ipv6"
)

// ProbePeriod is the interval between the probes of WatchMACs.
const ProbePeriod = 50 * time.Millisecond

// Connect opens a connection to a port that Serve answers on, and returns the name of the server.
func (h *Host) Connect(to netip.AddrPort, timeout time.Duration) (c net.Conn, server string, err error) {
	deadline := time.Now().Add(timeout)
	if err := h.Do(func() error {
		c, err = (&net.Dialer{Deadline: deadline}).Dial("tcp", to.String())
		return err
	}); err != nil {
		return nil, "", err
	}
	_ = c.SetDeadline(deadline)
	if server, err = bufio.NewReader(c).ReadString('\n'); err != nil {
		c.Close()
		return nil, "", err
	}
	return c, strings.TrimSpace(server), c.SetDeadline(time.Time{})
}

// Request is the result of one request.
type Request struct {
	Began, Ended time.Time
	Server       string // empty if the request failed
	Err          error
}

// Requests sends a request over a new connection at every interval, without waiting for earlier ones.
// stop returns the results in the order in which the requests ended.
func (h *Host) Requests(to netip.AddrPort, interval, timeout time.Duration) (stop func() []Request) {
	var (
		mu      sync.Mutex
		results []Request
		running sync.WaitGroup
	)
	end := every(interval, func() {
		running.Go(func() {
			began := time.Now()
			c, server, err := h.Connect(to, timeout)
			mu.Lock()
			results = append(results, Request{began, time.Now(), server, err})
			mu.Unlock()
			if c != nil {
				c.Close()
			}
		})
	})
	return func() []Request {
		end()
		running.Wait()
		return results
	}
}

// Gap returns the longest time between two successful requests, and the number of failed requests.
func Gap(requests []Request) (longest time.Duration, failed int) {
	var last time.Time
	for _, r := range requests {
		if r.Err != nil {
			failed++
			continue
		}
		if !last.IsZero() {
			longest = max(longest, r.Ended.Sub(last))
		}
		last = r.Ended
	}
	return longest, failed
}

// every calls f now and then at every interval, until stop is called.
func every(interval time.Duration, f func()) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() {
		tick := time.NewTicker(interval)
		defer tick.Stop()
		for ctx.Err() == nil {
			f()
			select {
			case <-ctx.Done():
			case <-tick.C:
			}
		}
	})
	return func() {
		cancel()
		running.Wait()
	}
}

// MACs records which MAC addresses answer for an address.
type MACs struct {
	stop func()

	mu     sync.Mutex
	rounds [][]string // the sorted answers to each probe; the last round is still open
}

// WatchMACs sends an ARP request or a neighbour solicitation for addr every ProbePeriod.
func (l *LAN) WatchMACs(addr netip.Addr) (*MACs, error) {
	var r resolver
	err := l.observer.Do(func() error {
		iface, err := net.InterfaceByName(Interface)
		if err == nil && addr.Is4() {
			r, err = newARP(iface, l.observer.IPv4, addr)
		} else if err == nil {
			r, err = newNDP(iface, l.observer.IPv6, addr)
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	m := &MACs{rounds: [][]string{nil}}
	var reading sync.WaitGroup
	reading.Go(func() {
		for mac, err := r.read(); err == nil; mac, err = r.read() {
			m.mu.Lock()
			if open := &m.rounds[len(m.rounds)-1]; mac != nil && !slices.Contains(*open, mac.String()) {
				*open = slices.Sorted(slices.Values(append(*open, mac.String())))
			}
			m.mu.Unlock()
		}
	})
	end := every(ProbePeriod, func() {
		m.mu.Lock()
		m.rounds = append(m.rounds, nil)
		m.mu.Unlock()
		_ = r.ask() // the round then has no answer
	})
	m.stop = func() {
		end()
		_ = r.close()
		reading.Wait()
	}
	return m, nil
}

// Stop ends the probes.
func (m *MACs) Stop() { m.stop() }

// Rounds returns the MAC addresses that answered each probe so far.
func (m *MACs) Rounds() [][]string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Clone(m.rounds[:len(m.rounds)-1])
}

// Overlap returns the longest time for which consecutive probes had more than one answer.
func Overlap(rounds [][]string) time.Duration {
	longest, run := 0, 0
	for _, macs := range rounds {
		if run++; len(macs) < 2 {
			run = 0
		}
		longest = max(longest, run)
	}
	return time.Duration(longest) * ProbePeriod
}

// resolver asks for one address. read returns nil for a packet that is not an answer.
type resolver struct {
	ask, close func() error
	read       func() (net.HardwareAddr, error)
}

func newARP(iface *net.Interface, self, addr netip.Addr) (resolver, error) {
	c, err := arp.Dial(iface)
	if err != nil {
		return resolver{}, err
	}
	return resolver{ask: func() error { return c.Request(addr) }, close: c.Close, read: func() (net.HardwareAddr, error) {
		p, _, err := c.Read()
		if err != nil || p.Operation != arp.OperationReply || p.SenderIP != addr || p.TargetIP != self {
			return nil, err
		}
		return p.SenderHardwareAddr, nil
	}}, nil
}

func newNDP(iface *net.Interface, self, addr netip.Addr) (resolver, error) {
	group, err := ndp.SolicitedNodeMulticast(addr)
	if err != nil {
		return resolver{}, err
	}
	iface.Name = "" // it would be the zone of each packet, and be resolved in another namespace
	c, _, err := ndp.Listen(iface, ndp.Addr(self.String()))
	if err != nil {
		return resolver{}, err
	}
	var filter ipv6.ICMPFilter
	filter.SetAll(true)
	filter.Accept(ipv6.ICMPTypeNeighborAdvertisement)
	if err := c.SetICMPFilter(&filter); err != nil {
		return resolver{}, errors.Join(err, c.Close())
	}
	solicitation := &ndp.NeighborSolicitation{TargetAddress: addr, Options: []ndp.Option{&ndp.LinkLayerAddress{Direction: ndp.Source, Addr: iface.HardwareAddr}}}
	return resolver{ask: func() error { return c.WriteTo(solicitation, nil, group) }, close: c.Close, read: func() (net.HardwareAddr, error) {
		m, _, _, err := c.ReadFrom()
		if na, ok := m.(*ndp.NeighborAdvertisement); ok && na.Solicited && na.TargetAddress == addr {
			for _, o := range na.Options {
				if link, ok := o.(*ndp.LinkLayerAddress); ok {
					return link.Addr, nil
				}
			}
		}
		return nil, err
	}}, nil
}
