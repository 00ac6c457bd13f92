package kubeadm

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/mustermetal/muster/pkg/kubeadm/internal/config"
	"github.com/mustermetal/muster/pkg/kubeadm/internal/etcd"
	"github.com/mustermetal/muster/pkg/kubeapi"
	"github.com/mustermetal/muster/pkg/layout"
)

// Promoted says whether the etcd of a node votes, as the etcd of this server knows.
func (k *Kubeadm) Promoted(ctx context.Context, node string) (bool, error) {
	g, err := k.localEtcdClient()
	if err != nil {
		return false, err
	}
	defer g.Close()
	return g.HasVoter(ctx, func(m etcd.Member) bool { return m.Name == node })
}

// memberTimeout is for one member to say who the others are.
const memberTimeout = time.Second

// Votes says whether the etcd of this server, which joined others, votes. Until it does, it
// is a learner, and etcd takes no second one: no other control plane can join. The others
// are asked: etcd 3.6 answers nobody for 7 s after it was promoted, because the entry that
// it waits for came within the snapshot that it received.
func (k *Kubeadm) Votes(ctx context.Context) (bool, error) {
	at, err := localServer(k.Root)
	if err != nil {
		return false, err
	}
	manifest, err := os.ReadFile(k.path(filepath.Join(layout.Manifests, "etcd.yaml")))
	if err != nil {
		return false, fmt.Errorf("reading the etcd manifest: %w", err)
	}
	members, err := config.FlagValue(manifest, "initial-cluster")
	if err != nil {
		return false, err
	}
	client, err := k.etcdHTTPClient()
	if err != nil {
		return false, err
	}
	defer client.CloseIdleConnections()
	errs := []error{fmt.Errorf("no other etcd member is responding (the manifest lists %s)", members)}
	for _, other := range othersIn(members, at.Addr()) {
		one, cancel := context.WithTimeout(ctx, memberTimeout)
		votes, err := etcd.New(etcd.Deps{HTTP: client, URL: etcd.ClientURL(other)}).HasVoter(one, func(m etcd.Member) bool { return etcd.PeerAddress(m.PeerURLs) == at.Addr() })
		cancel()
		if err == nil {
			return votes, nil
		}
		errs = append(errs, err)
	}
	return false, errors.Join(errs...)
}

// othersIn are the addresses in a list like cp1=https://10.0.0.1:2380,cp2=..., but for this
// server's own.
func othersIn(members string, own netip.Addr) []netip.Addr {
	var others []netip.Addr
	for _, m := range strings.Split(members, ",") {
		_, peer, _ := strings.Cut(m, "=")
		if at := etcd.PeerAddress([]string{peer}); at.IsValid() && at != own {
			others = append(others, at)
		}
	}
	return others
}

// etcdFull asks the etcd of this server. Nobody else says it: what cannot be written is
// not written down either, and a node stays Ready for as long.
func (k *Kubeadm) etcdFull(ctx context.Context) bool {
	g, err := k.localEtcdClient()
	if err != nil {
		return false
	}
	defer g.Close()
	_, _, full := g.Health(ctx)
	return full
}

// etcdHTTPClient has the rights of kubeadm's own health check of etcd.
func (k *Kubeadm) etcdHTTPClient() (*http.Client, error) {
	dir := k.path(filepath.Join(layout.KubernetesPKI, "etcd"))
	ca, err := os.ReadFile(filepath.Join(dir, "ca.crt"))
	if err != nil {
		return nil, fmt.Errorf("reading the etcd CA: %w", err)
	}
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM(ca) {
		return nil, errors.New("no certificate found in the etcd CA file")
	}
	cert, err := tls.LoadX509KeyPair(filepath.Join(dir, "healthcheck-client.crt"), filepath.Join(dir, "healthcheck-client.key"))
	if err != nil {
		return nil, fmt.Errorf("reading the etcd client certificate: %w", err)
	}
	return &http.Client{Timeout: kubeapi.CallTimeout, Transport: &http.Transport{TLSClientConfig: &tls.Config{
		MinVersion: tls.VersionTLS12, RootCAs: roots, Certificates: []tls.Certificate{cert},
	}}}, nil
}
