package gossip

import (
	"errors"
	"log"
	"log/slog"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/mustermetal/muster/pkg/limit"
)

// What connections may cost. memberlist gives each 10 s and buffers up to 20 MB of it
// before it looks at the key.
const (
	// A server exchanges its view with another one at a time, and asks now and then
	// whether it is alive.
	streamsPerPeer = 8
	streams        = 1024 // a thousand servers that are switched on at once know three addresses
	// largestView bounds what one connection may send: some 200 bytes for each server.
	largestView = 2 << 20
)

// transport is memberlist's own, with limits to who connects, and without those who only knock.
type transport struct {
	*memberlist.NetTransport
	group    *Group
	limit    *limit.Port
	packets  chan *memberlist.Packet
	admitted chan net.Conn
	ended    chan struct{}
	end      func()
	work     sync.WaitGroup
}

// listen opens the port.
func listen(g *Group, logger *log.Logger) (*transport, error) {
	config := g.config
	inner, err := memberlist.NewNetTransport(&memberlist.NetTransportConfig{
		BindAddrs: []string{config.Address.String()}, BindPort: int(config.Port), Logger: logger,
	})
	if err != nil {
		return nil, bindError(config, err)
	}
	t := &transport{NetTransport: inner, group: g, packets: make(chan *memberlist.Packet), limit: limit.New(streamsPerPeer, streams, config.Logger), admitted: make(chan net.Conn), ended: make(chan struct{})}
	t.end = sync.OnceFunc(func() { close(t.ended) })
	t.work.Go(t.admit)
	t.work.Go(t.sort)
	return t, nil
}

// admit takes connections from the port until Shutdown.
func (t *transport) admit() {
	for {
		select {
		case c := <-t.NetTransport.StreamCh():
			if c = t.limit.Admit(c); c == nil {
				continue
			}
			go t.hand(&limitedConn{Conn: c, left: largestView})
		case <-t.ended:
			return
		}
	}
}

// hand gives memberlist a connection that is no knock.
func (t *transport) hand(c net.Conn) {
	if keys := *t.group.knock.Load(); len(keys) > 0 {
		if c = t.group.knockStream(keys, c); c == nil {
			return
		}
	}
	select {
	case t.admitted <- c:
	case <-t.ended:
		_ = c.Close()
	}
}

// sort does the same with packets, until Shutdown.
func (t *transport) sort() {
	for {
		select {
		case p := <-t.NetTransport.PacketCh():
			if reply, knock := t.group.knockPacket(*t.group.knock.Load(), p); knock {
				if reply != nil {
					_, _ = t.WriteTo(reply, p.From.String()) // it asks again
				}
				continue
			}
			select {
			case t.packets <- p:
			case <-t.ended:
			}
		case <-t.ended:
			return
		}
	}
}

// PacketCh implements memberlist.Transport.
func (t *transport) PacketCh() <-chan *memberlist.Packet { return t.packets }

// StreamCh implements memberlist.Transport.
func (t *transport) StreamCh() <-chan net.Conn { return t.admitted }

// Shutdown implements memberlist.Transport. The port hands over what it accepted
// before it ends, so admit outlives it.
func (t *transport) Shutdown() error {
	err := t.NetTransport.Shutdown()
	t.end()
	t.work.Wait()
	return err
}

var errTooMuch = errors.New("the peer exceeded the size limit for cluster state")

// limitedConn is a connection on which the peer may send a limited number of bytes.
type limitedConn struct {
	net.Conn
	left int
}

func (v *limitedConn) Read(b []byte) (int, error) {
	if v.left == 0 {
		return 0, errTooMuch
	}
	n, err := v.Conn.Read(b[:min(len(b), v.left)])
	v.left -= n
	return n, err
}

// quiet is how long a warning that was logged is not logged again. A foreign
// server that knocks with another key or label would fill the journal.
const quiet = time.Minute

// logWriter takes memberlist's lines ("[WARN] memberlist: …") to slog. Its
// warnings are about normal life (a probe that came late, a node that refutes);
// only errors are worth a person's eye.
type logWriter struct {
	log *slog.Logger
	// leaving is set when the sockets are about to be closed: what memberlist
	// still tries then fails, and nobody need know.
	leaving atomic.Bool

	mu     sync.Mutex
	logged map[string]time.Time
}

func (w *logWriter) Write(line []byte) (int, error) {
	text := strings.TrimSpace(string(line))
	tag := ""
	if before, after, ok := strings.Cut(text, "] "); ok && strings.HasPrefix(before, "[") {
		tag, text = before[1:], after
	}
	text = "gossip: " + strings.TrimPrefix(text, "memberlist: ")
	switch {
	case w.leaving.Load():
		w.log.Debug(text)
	case (tag == "ERR" || tag == "ERROR") && !w.repeated(text):
		w.log.Warn(text)
	case tag == "WARN" && !w.repeated(text):
		w.log.Info(text)
	default:
		w.log.Debug(text)
	}
	return len(line), nil
}

// repeated says whether a line of this kind was logged within quiet. Lines that
// differ in numbers only are of one kind.
func (w *logWriter) repeated(text string) bool {
	kind := strings.Map(func(r rune) rune {
		if r >= '0' && r <= '9' {
			return '0'
		}
		return r
	}, text)
	const manyKinds = 256
	now := time.Now()
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.logged == nil || len(w.logged) > manyKinds {
		w.logged = map[string]time.Time{}
	}
	if last, ok := w.logged[kind]; ok && now.Sub(last) < quiet {
		return true
	}
	w.logged[kind] = now
	return false
}
