package lan

import (
	"encoding/pem"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"strings"
	"sync/atomic"
	"time"
)

// ReadyURL is the health endpoint of an API on its own host.
const ReadyURL = "https://127.0.0.1:6443/readyz"

// API stands in for the /readyz of a host's API server.
type API struct {
	// EtcdSilent makes requests block unless they exclude the etcd checks.
	EtcdSilent atomic.Bool
	// Checked receives a value when a request arrives while a receiver is waiting.
	Checked chan struct{}
	server  *httptest.Server
}

// StartAPI starts an API at ReadyURL, and writes the certificate that clients must trust to caFile.
func (h *Host) StartAPI(caFile string) (*API, error) {
	l, err := h.Listen("127.0.0.1:6443")
	if err != nil {
		return nil, err
	}
	a := &API{Checked: make(chan struct{})}
	a.server = &httptest.Server{Listener: l, Config: &http.Server{
		ErrorLog: log.New(io.Discard, "", 0),
		Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			select {
			case a.Checked <- struct{}{}:
			default:
			}
			if a.EtcdSilent.Load() && !strings.Contains(r.URL.RawQuery, "exclude=etcd") {
				select {
				case <-r.Context().Done():
				case <-time.After(2 * time.Second): // the real check's timeout
				}
				w.WriteHeader(http.StatusInternalServerError)
			}
		}),
	}}
	a.server.StartTLS()
	return a, os.WriteFile(caFile, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: a.server.Certificate().Raw}), 0o600)
}

// Kill closes the API's port and its connections.
func (a *API) Kill() {
	a.server.Listener.Close()
	a.server.CloseClientConnections()
	a.server.Close()
}

// Serve answers each connection to a port of any local address with the host's name and a newline. A
// connection stays open until the client closes it.
func (h *Host) Serve(port uint16) (net.Listener, error) {
	l, err := h.Listen(fmt.Sprintf(":%d", port))
	if err != nil {
		return nil, err
	}
	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			go func() {
				defer c.Close()
				fmt.Fprintln(c, h.Name)
				_, _ = io.Copy(io.Discard, c)
			}()
		}
	}()
	return l, nil
}

// Proxy translates a port of the Service addresses to the host's own address, as kube-proxy does.
func (h *Host) Proxy(port uint16, services ...netip.Addr) error {
	var rules strings.Builder
	for _, addr := range services {
		family, to := "ip", h.IPv4
		if addr.Is6() {
			family, to = "ip6", h.IPv6
		}
		fmt.Fprintf(&rules, "%s daddr %s tcp dport %d dnat %[1]s to %[4]s\n", family, addr, port, to)
	}
	return h.Nft(fmt.Sprintf(`table inet proxy {
		chain prerouting { type nat hook prerouting priority -100; %s }
		chain output { type nat hook output priority -100; %[1]s }
	}`, rules.String()))
}
