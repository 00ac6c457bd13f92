package visit

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"time"

	"github.com/mustermetal/muster/test/rig"
	"github.com/mustermetal/muster/test/rig/machine"
)

// apiTimeout covers an etcd leader election, during which requests wait but do not fail.
const apiTimeout = 10 * time.Second

// StartAPI is Start for the Kubernetes API: the visitor reads an object as the administrator.
func StartAPI(ctx context.Context, r *rig.Rig, netns string, address netip.Addr) (*Visitor, error) {
	config, err := adminTLS(ctx, r)
	if err != nil {
		return nil, err
	}
	c := client(netns, netip.Addr{})
	c.Timeout, c.Transport.(*http.Transport).TLSClientConfig = apiTimeout, config
	url := "https://" + netip.AddrPortFrom(address, 6443).String() + "/api/v1/namespaces/kube-system"
	return start(ctx, func(a *Answer) { a.Err = read(ctx, c, url) }), nil
}

func read(ctx context.Context, c *http.Client, url string) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return err
	}
	response, err := c.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(io.LimitReader(response.Body, 4096))
	if err == nil && response.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s answers %s: %q", url, response.Status, body)
	}
	return err
}

func adminTLS(ctx context.Context, r *rig.Rig) (*tls.Config, error) {
	out, err := r.Kubectl(ctx, "config", "view", "--raw", "-o", `jsonpath={"["}"{.clusters[0].cluster.certificate-authority-data}",`+
		`"{.users[0].user.client-certificate-data}","{.users[0].user.client-key-data}"{"]"}`)
	if err != nil {
		return nil, err
	}
	var pem [3][]byte
	if err := json.Unmarshal([]byte(out), &pem); err != nil {
		return nil, fmt.Errorf("reading admin.conf: %w", err)
	}
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM(pem[0]) {
		return nil, errors.New("admin.conf has no CA certificate")
	}
	admin, err := tls.X509KeyPair(pem[1], pem[2])
	if err != nil {
		return nil, fmt.Errorf("reading admin.conf: %w", err)
	}
	return &tls.Config{RootCAs: roots, Certificates: []tls.Certificate{admin}}, nil
}

// Await waits until n requests that are sent from now on have been answered.
func (v *Visitor) Await(ctx context.Context, n int) error {
	now := time.Now()
	err := machine.Poll(ctx, fmt.Sprint(n, " requests are answered"), func() bool {
		a := v.Answers().After(now)
		return len(a)-len(a.Failed()) >= n
	})
	if err != nil {
		err = fmt.Errorf("%w: %s", err, v.Answers().After(now))
	}
	return err
}
