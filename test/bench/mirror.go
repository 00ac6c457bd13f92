package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"os"
	"sync/atomic"
	"time"

	"github.com/mustermetal/muster/test/faults/fabric"
	"github.com/mustermetal/muster/test/rig/machine"
)

// The mirror has its own network namespace, with one link to the routers. A queue on that link
// limits what the mirror sends to all servers together, and nothing else.
const (
	mirrorMbits     = 100
	mirrorNamespace = "bench-mirror"
	mirrorGateway   = "10.66.254.0"
)

var mirrorAddress = netip.MustParseAddrPort("10.66.254.1:8084")

// slowMirror serves a directory, and counts the bytes of the files that it sends.
type slowMirror struct {
	root   string
	sent   atomic.Int64
	server *http.Server
}

// start connects the mirror to the routers' namespace. The caller must call stop in any case.
func (m *slowMirror) start(ctx context.Context, routers string) error {
	if err := m.stop(ctx); err != nil { // a run that was killed leaves its namespace behind
		return err
	}
	for _, argv := range [][]string{
		{"ip", "netns", "add", mirrorNamespace},
		{"ip", "link", "add", "mirror", "netns", routers, "type", "veth", "peer", "name", "eth0", "netns", mirrorNamespace},
		{"ip", "-n", routers, "addr", "add", mirrorGateway + "/31", "dev", "mirror"},
		{"ip", "-n", routers, "link", "set", "mirror", "up"},
		{"ip", "-n", mirrorNamespace, "addr", "add", mirrorAddress.Addr().String() + "/31", "dev", "eth0"},
		{"ip", "-n", mirrorNamespace, "link", "set", "eth0", "up"},
		{"ip", "-n", mirrorNamespace, "route", "add", "default", "via", mirrorGateway},
		{"tc", "-n", mirrorNamespace, "qdisc", "add", "dev", "eth0", "root", "tbf", "rate", fmt.Sprint(mirrorMbits, "mbit"), "burst", "256k", "latency", "100ms"},
	} {
		if _, err := machine.Output(ctx, argv...); err != nil {
			return fmt.Errorf("connecting the mirror, which needs the kernel's veth and sch_tbf: %w", err)
		}
	}
	var l net.Listener
	if err := fabric.In(machine.NetnsPath(mirrorNamespace), func() (err error) {
		l, err = net.Listen("tcp", mirrorAddress.String())
		return err
	}); err != nil {
		return err
	}
	files := http.FileServer(http.Dir(m.root))
	m.server = &http.Server{ReadHeaderTimeout: time.Minute, Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		files.ServeHTTP(countingWriter{w, &m.sent}, r)
	})}
	go func() { _ = m.server.Serve(l) }() // ends with Close
	return nil
}

func (m *slowMirror) stop(ctx context.Context) (err error) {
	if m.server != nil {
		err = m.server.Close()
	}
	if _, missing := os.Stat(machine.NetnsPath(mirrorNamespace)); missing != nil {
		return err
	}
	_, deleteErr := machine.Output(context.WithoutCancel(ctx), "ip", "netns", "del", mirrorNamespace)
	return errors.Join(err, deleteErr)
}

type countingWriter struct {
	http.ResponseWriter
	sent *atomic.Int64
}

func (c countingWriter) Write(b []byte) (int, error) {
	n, err := c.ResponseWriter.Write(b)
	c.sent.Add(int64(n))
	return n, err
}
