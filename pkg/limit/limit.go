// Package limit bounds how many connections a port holds open, so that a peer that
// opens hundreds and says nothing keeps nobody else out.
//
// Floor 1, for muster's own programs. It decides by addresses alone: every server has one of its own.
package limit

import (
	"log/slog"
	"net"
	"net/netip"
	"sync"
	"time"
)

// quiet is how long the journal hears no more of peers that are refused.
const quiet = time.Minute

// Port is what a port allows, and what it holds.
type Port struct {
	perPeer, total int
	log            *slog.Logger

	mu     sync.Mutex
	open   map[netip.Addr]int
	sum    int
	logged time.Time
}

// New allows so many connections at once from one address, and from all.
func New(perPeer, total int, log *slog.Logger) *Port {
	return &Port{perPeer: perPeer, total: total, log: log, open: map[netip.Addr]int{}}
}

// Admit counts a connection until the one that it returns is closed. One too many is
// closed at once, and the result is nil.
func (p *Port) Admit(c net.Conn) net.Conn {
	peer := peerOf(c)
	p.mu.Lock()
	ok := p.open[peer] < p.perPeer && p.sum < p.total
	if ok {
		p.open[peer]++
		p.sum++
	}
	p.mu.Unlock()
	if !ok {
		p.refuse(c, peer)
		return nil
	}
	return &counted{Conn: c, end: sync.OnceFunc(func() { p.release(peer) })}
}

func (p *Port) release(peer netip.Addr) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.sum--
	if p.open[peer]--; p.open[peer] == 0 {
		delete(p.open, peer)
	}
}

func (p *Port) refuse(c net.Conn, peer netip.Addr) {
	_ = c.Close() // whoever it is hears of it one way or the other
	p.mu.Lock()
	now, held, sum := time.Now(), p.open[peer], p.sum
	tell := now.Sub(p.logged) >= quiet
	if tell {
		p.logged = now
	}
	p.mu.Unlock()
	if tell {
		p.log.Warn("closed a connection because the connection limit was reached; suppressing this message for one minute",
			"port", c.LocalAddr().String(), "from", peer, "open", held, "allowed", p.perPeer, "openOfAll", sum, "allowedOfAll", p.total)
	}
}

// peerOf is the zero address for what has none, as a unix socket: one peer.
func peerOf(c net.Conn) netip.Addr {
	if tcp, ok := c.RemoteAddr().(*net.TCPAddr); ok {
		return tcp.AddrPort().Addr().Unmap()
	}
	return netip.Addr{}
}

// counted gives its place back when it is closed.
type counted struct {
	net.Conn
	end func()
}

func (c *counted) Close() error {
	defer c.end()
	return c.Conn.Close()
}

// Listen returns l without the connections that are too many.
func (p *Port) Listen(l net.Listener) net.Listener { return listener{l, p} }

type listener struct {
	net.Listener
	port *Port
}

func (l listener) Accept() (net.Conn, error) {
	for {
		c, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		if c = l.port.Admit(c); c != nil {
			return c, nil
		}
	}
}
