package machine

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/mustermetal/muster/pkg/bootstrap"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/device"
	"github.com/mustermetal/muster/pkg/durable"
	"github.com/mustermetal/muster/pkg/election"
	"github.com/mustermetal/muster/pkg/identity"
	"github.com/mustermetal/muster/pkg/kubeadm"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/plan"
)

// StartTraces are what every check of the fence decides on.
func StartTraces() (bootstrap.Traces, error) {
	t, err := readTraces("/")
	readCards(readHardware, &t)
	return t, err
}

// AddInitTraces adds what kubeadm init needs beside.
func AddInitTraces(ctx context.Context, c cluster.Cluster, t *bootstrap.Traces) error {
	return readInitTraces(ctx, "/", c, t)
}

// clusterCA is the certificate of Kubernetes' CA.
const clusterCA = layout.KubernetesPKI + "/ca.crt"

// readTraces collects what every check decides on, below root. What cannot be read is an
// error, never the same as not there: the checks would permit what they must not.
// Nothing else is read: a formed node must not stay down for a file that has no
// part in the decision. The journal has one where the state knows of no decree.
func readTraces(root string) (bootstrap.Traces, error) {
	var t bootstrap.Traces
	at := func(path string) string { return filepath.Join(root, path) }
	found, err := durable.Read(at(layout.Elect))
	if err != nil {
		return t, err
	}
	t.State = found.State
	_, unmarked := os.Stat(at(layout.EtcdRejoins))
	t.EtcdLost = unmarked != nil && kubeadm.EtcdEmpty(root) && isNode(at(layout.Journal))
	if t.Buried, err = readBuried(at(layout.Buried)); err != nil {
		return t, err
	}
	stands, err := readGoStands(at(layout.GoStands))
	if err != nil {
		return t, err
	}
	if stands != nil && t.State != nil && stands.Inst == t.State.Inst {
		t.Stands, t.StandsEpoch = true, stands.Epoch
	}
	ca, err := os.ReadFile(at(clusterCA))
	if err == nil {
		if t.CAHash, err = plan.CAHash(ca); err != nil {
			return t, fmt.Errorf("%s: %w", clusterCA, err)
		}
	} else if !errors.Is(err, os.ErrNotExist) {
		return t, fmt.Errorf("reading the cluster CA: %w", err)
	}
	if s := t.State; s == nil || !s.IsSealed() && !s.HoldsGo() {
		return t, readHistory(at(layout.Journal), &t)
	}
	return t, nil
}

// readCards adds the network cards. Where they cannot be read the check does without:
// no formed node stays down for that, and the agent, which asks again until it knows,
// stops what must not run.
func readCards(hardware func() (device.Hardware, error), t *bootstrap.Traces) {
	if h, err := hardware(); err == nil {
		t.Cards = h.MACs
	}
}

// readBuried returns the mark that a disk carries another server's node, "" without.
func readBuried(path string) (string, error) {
	data, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return "", fmt.Errorf("checking whether this disk contains Kubernetes data from another server: %w", err)
	}
	return strings.TrimSpace(string(data)), nil
}

// readHistory adds what the journal remembers of kubeadm here. Who joins, joins a
// sealed cluster.
func readHistory(journal string, t *bootstrap.Traces) error {
	entries, err := durable.ReadJournal(journal)
	if err != nil {
		return err
	}
	t.InitStarted = durable.Last(entries, kubeadm.StepInit) != ""
	t.WasSealed = durable.Last(entries, bootstrap.StepSealed) == durable.Done || durable.Last(entries, kubeadm.StepJoin) != ""
	return nil
}

// readInitTraces adds what kubeadm init needs beside: the cluster file, what an
// earlier run left, and whether another cluster answers at the endpoint.
func readInitTraces(ctx context.Context, root string, c cluster.Cluster, t *bootstrap.Traces) error {
	t.SpecID, t.Endpoint = c.Spec.ID, c.Spec.Kubernetes.Endpoint.Address
	if _, err := os.Stat(filepath.Join(root, layout.AdminConf)); err == nil {
		t.AdminConf = true
	} else if !errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("checking for admin.conf: %w", err)
	}
	if err := readHistory(filepath.Join(root, layout.Journal), t); err != nil {
		return err
	}
	ca, err := os.ReadFile(filepath.Join(root, clusterCA))
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("reading the cluster CA: %w", err)
	}
	t.OtherCA = !c.Spec.Kubernetes.Endpoint.Local && otherCA(ctx, t.Endpoint, ca)
	return nil
}

// otherCA says whether the endpoint answers TLS with a certificate that the CA
// here did not sign. An Elastic IP on this server's own lo is not asked: it would
// answer for itself.
func otherCA(ctx context.Context, endpoint string, ca []byte) bool {
	host, _, err := net.SplitHostPort(endpoint)
	if err != nil || onLo(host) {
		return false
	}
	const timeout = 2 * time.Second
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(ca)
	other := false
	dialer := tls.Dialer{Config: &tls.Config{
		MinVersion: tls.VersionTLS12,
		// The verdict is ours: which CA signed, not whether the name fits.
		InsecureSkipVerify: true,
		VerifyConnection: func(cs tls.ConnectionState) error {
			leaf := cs.PeerCertificates[0]
			_, err := leaf.Verify(x509.VerifyOptions{
				Roots: roots, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny},
				CurrentTime: leaf.NotBefore, // nor whether this server's clock is right
			})
			other = err != nil
			return nil
		},
	}}
	conn, err := dialer.DialContext(ctx, "tcp", endpoint)
	if err == nil {
		_ = conn.Close()
	}
	return other
}

// onLo says whether an address is on this server's own lo.
func onLo(host string) bool {
	link, err := net.InterfaceByName("lo")
	if err != nil {
		return false
	}
	addrs, err := link.Addrs()
	if err != nil {
		return false
	}
	want, err := netip.ParseAddr(host)
	if err != nil {
		return false
	}
	return slices.ContainsFunc(addrs, func(a net.Addr) bool {
		prefix, err := netip.ParsePrefix(a.String())
		return err == nil && prefix.Addr() == want
	})
}

// readBoot returns the name of this boot: random, made by the first who asks, on
// a tmpfs that a reboot empties. The kernel's own boot id would do on a real
// server, but in a container it is the host's, and a unit's sandbox may show
// another one than its neighbour's.
func readBoot() (string, error) {
	data, err := os.ReadFile(layout.Boot)
	if err == nil {
		return strings.TrimSpace(string(data)), nil
	}
	if !errors.Is(err, os.ErrNotExist) {
		return "", fmt.Errorf("reading the boot ID: %w; remove %s, then run systemctl restart muster", err, layout.Boot)
	}
	boot := identity.NewInst()
	return boot, durable.WriteFile(layout.Boot, []byte(boot+"\n"), 0o600)
}

// goStands is the content of layout.GoStands: which GO enough electors confirmed
// since this boot. The file lies on a tmpfs, so a boot forgets it.
type goStands struct {
	Version int    `json:"version"`
	Inst    string `json:"inst"`
	Epoch   uint64 `json:"epoch"`
}

const goStandsVersion = 1

func writeGoStands(path, inst string, epoch uint64) error {
	data, err := json.Marshal(goStands{Version: goStandsVersion, Inst: inst, Epoch: epoch})
	if err != nil {
		return fmt.Errorf("encoding the GO marker: %w", err)
	}
	return durable.WriteFile(path, append(data, '\n'), 0o600)
}

// confirms says whether the mark is of the GO that a state holds, in this boot.
func (s *goStands) confirms(state election.State) bool {
	_, epoch, ok := state.Leader()
	return s != nil && ok && s.Inst == state.Inst && s.Epoch == epoch
}

// readGoStands returns nil when nothing was confirmed in this boot.
func readGoStands(path string) (*goStands, error) {
	data, err := os.ReadFile(path)
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("reading the GO marker: %w", err)
	}
	var s goStands
	if err := json.Unmarshal(data, &s); err != nil || s.Version != goStandsVersion {
		return nil, nil // what cannot be read grants nothing
	}
	return &s, nil
}
