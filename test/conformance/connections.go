package main

import (
	"bufio"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"os"
	"slices"
	"time"

	"gopkg.in/yaml.v3"

	"github.com/mustermetal/muster/test/faults/fabric"
	"github.com/mustermetal/muster/test/rig"
)

// apiClient holds connections to the API endpoint, as a controller outside the cluster would.
type apiClient struct {
	dial     func(context.Context) (net.Conn, error)
	tls      *tls.Config
	interval time.Duration // between requests
}

// apiTimeout is long because a slow answer is no incident.
const apiTimeout = 2 * time.Minute

func newAPIClient(c *cluster) (*apiClient, error) {
	path, err := c.AdminConf()
	if err != nil {
		return nil, err
	}
	data, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	var conf struct {
		Clusters []struct{ Cluster map[string]string }
		Users    []struct{ User map[string]string }
	}
	if err := yaml.Unmarshal(data, &conf); err != nil || len(conf.Clusters) == 0 || len(conf.Users) == 0 {
		return nil, fmt.Errorf("%s is not a kubeconfig with a cluster and a user", path)
	}
	decode := func(s string) []byte {
		b, _ := base64.StdEncoding.DecodeString(s) // parsing the PEM fails then
		return b
	}
	user, roots := conf.Users[0].User, x509.NewCertPool()
	roots.AppendCertsFromPEM(decode(conf.Clusters[0].Cluster["certificate-authority-data"]))
	pair, err := tls.X509KeyPair(decode(user["client-certificate-data"]), decode(user["client-key-data"]))
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return &apiClient{
		tls:      &tls.Config{RootCAs: roots, Certificates: []tls.Certificate{pair}, ServerName: rig.ElasticIP.String()},
		interval: 2 * time.Second,
		dial: func(ctx context.Context) (conn net.Conn, err error) {
			err = fabric.In(c.client.Namespace(), func() error {
				conn, err = new(net.Dialer).DialContext(ctx, "tcp4", netip.AddrPortFrom(rig.ElasticIP, 6443).String())
				return err
			})
			return conn, err
		},
	}, nil
}

// hold keeps a connection to one control plane until ctx ends, and records each loss.
func (a *apiClient) hold(ctx context.Context, node string, res *results) {
	for {
		conn, err := a.connect(ctx, node)
		if err == nil {
			err = a.use(ctx, conn, res)
		}
		if ctx.Err() != nil {
			return
		}
		res.incident(lostConnection, fmt.Sprintf("%s: %v", node, err))
		if !pause(ctx, a.interval) {
			return
		}
	}
}

// connect dials until the routers' hash picks the node, whose name is in its certificate.
func (a *apiClient) connect(ctx context.Context, node string) (net.Conn, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, apiTimeout, errors.New("no new connection reaches this control plane"))
	defer cancel()
	for {
		raw, err := a.dial(ctx)
		if err != nil {
			return nil, err
		}
		conn := tls.Client(raw, a.tls)
		if err = conn.HandshakeContext(ctx); err == nil && slices.Contains(conn.ConnectionState().PeerCertificates[0].DNSNames, node) {
			return conn, nil
		}
		raw.Close()
		if err != nil {
			return nil, err
		}
		if !pause(ctx, a.interval/10) {
			return nil, context.Cause(ctx)
		}
	}
}

// use sends requests until one fails. An http.Client would hide the failure by reconnecting.
func (a *apiClient) use(ctx context.Context, conn net.Conn, res *results) error {
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	for in := bufio.NewReader(conn); ; {
		if err := conn.SetDeadline(time.Now().Add(apiTimeout)); err != nil {
			return err
		}
		if _, err := fmt.Fprintf(conn, "GET /livez/ping HTTP/1.1\r\nHost: %s\r\n\r\n", a.tls.ServerName); err != nil {
			return err
		}
		answer, err := http.ReadResponse(in, nil)
		if err != nil {
			return err
		}
		_, err = io.Copy(io.Discard, answer.Body)
		if err := errors.Join(err, answer.Body.Close()); err != nil {
			return err
		}
		res.mu.Lock()
		res.APIRequests++
		res.mu.Unlock()
		if !pause(ctx, a.interval) {
			return nil
		}
	}
}
