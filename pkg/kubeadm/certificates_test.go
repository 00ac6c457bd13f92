package kubeadm

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/mustermetal/muster/pkg/kubeapi"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/plan"
)

// certified is a server with certificates. Its unit renews by what renew does.
type certified struct {
	t       *testing.T
	root    string
	renew   func(life time.Duration) error
	did     []string
	began   map[string]time.Time // containers
	started bool                 // the kubelet starts what was ended
}

func (n *certified) Start(_ context.Context, unit string) error {
	n.did = append(n.did, "start "+unit)
	config, err := os.ReadFile(filepath.Join(n.root, layout.CertsConfig))
	if err != nil {
		return err
	}
	_, life, _ := strings.Cut(string(config), "certificateValidityPeriod: ")
	parsed, err := time.ParseDuration(strings.TrimSpace(life))
	if err != nil {
		return err
	}
	return n.renew(parsed)
}
func (n *certified) Stop(_ context.Context, unit string) error {
	n.did = append(n.did, "stop "+unit)
	return nil
}
func (n *certified) Restart(_ context.Context, unit string) error {
	n.did = append(n.did, "restart "+unit)
	return nil
}
func (n *certified) Activating(context.Context, string) (bool, error) { return false, nil }
func (n *certified) Began(_ context.Context, name string) (time.Time, error) {
	return n.began[name], nil
}
func (n *certified) End(_ context.Context, name string) error {
	n.did = append(n.did, "end "+name)
	delete(n.began, name)
	if n.started {
		n.began[name] = time.Now()
	}
	return nil
}

// lay writes a file below the node's root.
func (n *certified) lay(path string, data []byte) {
	n.t.Helper()
	p := filepath.Join(n.root, path)
	if err := errors.Join(os.MkdirAll(filepath.Dir(p), 0o755), os.WriteFile(p, data, 0o600)); err != nil {
		n.t.Fatal(err)
	}
}

// issue writes all that kubeadm makes, to last for a while from now on.
func (n *certified) issue(a Authorities, life time.Duration) {
	n.t.Helper()
	for _, name := range sharedNames() {
		n.lay(layout.KubernetesPKI+"/"+name, a.files[name])
	}
	for _, name := range leafCertificates {
		cert, key := pairPEM(n.t, a, name, time.Now().Add(life))
		n.lay(layout.KubernetesPKI+"/"+name+".crt", cert)
		n.lay(layout.KubernetesPKI+"/"+name+".key", key)
	}
	for _, path := range []string{layout.AdminConf, controllerManagerConf, schedulerConf} { // no super-admin.conf on those that joined
		n.lay(path, conf(n.t, a, "https://10.99.14.9:6443"))
	}
}

func certificates(t *testing.T) (*Certificates, *certified, Authorities) {
	t.Helper()
	n := &certified{t: t, root: t.TempDir(), began: map[string]time.Time{}}
	c := &Certificates{Version: func(context.Context) (string, error) { return "v1.36.3", nil }, Units: n, Containers: n, Write: write, Flush: func(...string) error { return nil }, Root: n.root}
	for _, dir := range []string{layout.PKI, layout.Run, layout.Kubernetes} {
		if err := os.MkdirAll(filepath.Join(n.root, dir), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	a, err := EnsureAuthorities(filepath.Join(n.root, layout.PKI, "kubernetes"), write, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	return c, n, a
}

// files are the contents of all that kubeadm made.
func (n *certified) files() map[string]string {
	n.t.Helper()
	out := map[string]string{}
	err := filepath.WalkDir(filepath.Join(n.root, layout.Kubernetes), func(path string, d os.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		data, err := os.ReadFile(path)
		out[strings.TrimPrefix(path, n.root)] = string(data)
		return err
	})
	if err != nil {
		n.t.Fatal(err)
	}
	return out
}

func TestWorkerHasNoneOfKubeadm(t *testing.T) {
	c, n, a := certificates(t)
	n.lay(layout.KubernetesPKI+"/ca.crt", a.CA())
	n.lay(layout.KubeletConf, conf(t, a, "https://147.75.194.92:6443"))
	dates, err := c.Dates()
	if err != nil || len(dates.Made) != 0 || dates.Client.Until.IsZero() || !dates.Serving.Until.IsZero() {
		t.Errorf("%+v, %v", dates, err)
	}
	if outdated, err := c.Outdated(t.Context()); len(outdated) > 0 || err != nil {
		t.Errorf("outdated %v, %v", outdated, err)
	}
}

// A renewal that fails in the middle, or is cut off by a power loss, leaves the former
// certificates whole.
func TestRenewalIsWholeOrNot(t *testing.T) {
	c, n, a := certificates(t)
	n.issue(a, 30*time.Minute)
	before := n.files()
	half := func(time.Duration) error {
		n.lay(layout.KubernetesPKI+"/etcd/peer.crt", nil)
		n.lay(controllerManagerConf, []byte("torn"))
		return errors.New("the disk is full")
	}
	n.renew = half
	if err := c.Renew(t.Context(), self); err == nil || !strings.Contains(err.Error(), "the disk is full") {
		t.Fatalf("got %v", err)
	}
	if diff := cmp.Diff(before, n.files()); diff != "" {
		t.Errorf("after a failure: %s", diff)
	}

	if err := c.keepFormer(); err != nil { // power loss: the agent ends with what is half
		t.Fatal(err)
	}
	_ = half(0)
	if err := c.Recover(t.Context()); err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(before, n.files()); diff != "" {
		t.Errorf("after a power loss: %s", diff)
	}
	if want := "stop " + layout.UnitKubeadmCerts; n.did[len(n.did)-1] != want {
		t.Errorf("before it restored the files it did %v, expected %q", n.did, want)
	}

	n.renew = func(time.Duration) error { return nil } // as an external CA does
	if err := c.Renew(t.Context(), self); err == nil || !strings.Contains(err.Error(), "still expires at") {
		t.Errorf("nothing was renewed, and the error is %v", err)
	}
	n.renew = func(time.Duration) error { n.issue(a, 2*time.Hour); return nil }
	if err := c.Renew(t.Context(), self); err != nil {
		t.Error(err)
	}
	if _, err := os.Stat(filepath.Join(n.root, layout.FormerCerts)); err == nil {
		t.Error("the former certificates are still there, with their keys")
	}
	after := n.files()
	if err := c.Recover(t.Context()); err != nil || cmp.Diff(after, n.files()) != "" {
		t.Errorf("there was nothing to recover, and it changed files, or failed: %v", err)
	}
}

// Certificates that a clock made which was ahead end later than those in their place.
func TestRenewalOfFutureCertificates(t *testing.T) {
	c, n, a := certificates(t)
	n.issue(a, 3*time.Hour)
	n.renew = func(time.Duration) error { n.issue(a, time.Hour/2); return nil }
	if err := c.Renew(t.Context(), self); err != nil {
		t.Error(err)
	}
}

// Where a CA's key was taken off the server kubeadm passes over what it signs, and renews
// the rest.
func TestForeignCertificates(t *testing.T) {
	c, n, a := certificates(t)
	n.issue(a, time.Hour)
	for _, taken := range []struct {
		key           string
		made, foreign int
	}{{etcdKey, 6, 4}, {frontKey, 5, 5}, {caKey, 0, 10}} {
		if err := os.Remove(filepath.Join(n.root, layout.KubernetesPKI, taken.key)); err != nil {
			t.Fatal(err)
		}
		if dates, err := c.Dates(); err != nil || len(dates.Made) != taken.made || len(dates.Foreign) != taken.foreign {
			t.Errorf("without %s: %d are renewed here, %d elsewhere, %v; expected %d, %d", taken.key, len(dates.Made), len(dates.Foreign), err, taken.made, taken.foreign)
		}
	}
}

// The kubelet's own serving certificate is made anew, and not one that a person laid in
// its place.
func TestServingCertificateOfAPerson(t *testing.T) {
	c, n, a := certificates(t)
	for name, own := range map[string]bool{"w1@1767225600": true, "system:node:w1": false} {
		cert, _ := pairPEM(t, a, name, time.Now().Add(time.Hour))
		n.lay(layout.KubeletPKI+"/kubelet.crt", cert)
		if dates, err := c.Dates(); err != nil || dates.Serving.Until.IsZero() == own {
			t.Errorf("of %s it says %+v, %v", name, dates.Serving, err)
		}
	}
}

func TestOutdatedComponents(t *testing.T) {
	c, n, a := certificates(t)
	n.issue(a, time.Hour)
	dates, err := c.Dates()
	if err != nil {
		t.Fatal(err)
	}
	made := dates.Made[len(dates.Made)-1].Made()
	n.began = map[string]time.Time{"kube-controller-manager": made.Add(-time.Minute), "kube-scheduler": made.Add(time.Minute)}
	outdated, err := c.Outdated(t.Context())
	if want := []string{"kube-controller-manager"}; err != nil || !slices.Equal(outdated, want) {
		t.Fatalf("outdated %v, %v, expected %v", outdated, err, want)
	}
	n.started = true
	if err := c.Restart(t.Context(), outdated); err != nil {
		t.Error(err)
	}
	if want := []string{"end kube-controller-manager"}; !slices.Equal(n.did, want) {
		t.Errorf("it did %v, expected %v", n.did, want)
	}
	n.started = false
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
	defer cancel()
	if err := c.Restart(ctx, outdated); err == nil || !strings.Contains(err.Error(), "the kubelet has not restarted it") {
		t.Errorf("got %v", err)
	}
}

// The kubelet of a worker asks with a token, that of a control plane with a certificate
// that the cluster's CA signed.
func TestKubeletRejoins(t *testing.T) {
	c, n, a := certificates(t)
	open := func() kubeapi.Access {
		t.Helper()
		x, err := kubeapi.Load(n.root, layout.KubeletJoins)
		if err != nil {
			t.Fatal(err)
		}
		return x
	}
	if err := c.Rejoin(t.Context(), self, plan.Join{Server: "https://147.75.194.92:6443", CA: a.CA(), Token: "abcdef.0123456789abcdef"}); err != nil {
		t.Fatal(err)
	}
	text, err := os.ReadFile(filepath.Join(n.root, layout.KubeletJoins))
	if x := open(); err != nil || x.Server.Host != "147.75.194.92:6443" || x.Client != nil || !strings.Contains(string(text), "token: abcdef.0123456789abcdef\n") {
		t.Errorf("%v, %v:\n%s", x, err, text)
	}
	if err := c.Rejoin(t.Context(), self, plan.Join{ControlPlane: true, Server: "https://10.99.14.9:6443", CA: a.CA()}); err != nil {
		t.Fatal(err)
	}
	x := open()
	cert, err := x509.ParseCertificate(x.Client.Certificate[0])
	if err != nil {
		t.Fatal(err)
	}
	if _, err := cert.Verify(x509.VerifyOptions{Roots: x.Roots, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}}); err != nil {
		t.Error(err)
	}
	if cert.Subject.CommonName != "system:node:cp1" || !slices.Equal(cert.Subject.Organization, []string{"system:nodes"}) {
		t.Errorf("it is one of %s", cert.Subject)
	}
	if want := []string{"restart kubelet.service", "restart kubelet.service"}; !slices.Equal(n.did, want) {
		t.Errorf("it did %v, expected %v", n.did, want)
	}
	for range 2 { // the second time there is nothing
		if err := c.Rejoined(); err != nil {
			t.Error(err)
		}
	}
	if _, err := os.Stat(filepath.Join(n.root, layout.KubeletJoins)); err == nil {
		t.Error("the file with the token is still there")
	}
}

// TestRealKubeadmRenews has kubeadm itself make a control plane's certificates and renew
// them, in a root of its own, with no API server.
func TestRealKubeadmRenews(t *testing.T) {
	kubeadm := real(t)
	if os.Geteuid() != 0 {
		t.Skip("needs root for another root directory: kubeadm's renewal was left out")
	}
	c, n, a := certificates(t)
	copyTo(t, kubeadm, filepath.Join(n.root, "kubeadm"))
	run := func(args ...string) error {
		out, err := exec.CommandContext(t.Context(), "chroot", append([]string{n.root, "/kubeadm"}, args...)...).CombinedOutput()
		if err != nil {
			return fmt.Errorf("kubeadm %v: %w: %s", args, err, out)
		}
		return nil
	}
	if _, err := Lay(a, filepath.Join(n.root, layout.KubernetesPKI), write); err != nil {
		t.Fatal(err)
	}
	config, err := InitConfig(InitInput{Cluster: seeds(), Node: self, Token: "abcdef.0123456789abcdef"})
	if err != nil {
		t.Fatal(err)
	}
	const life = 100 * time.Hour
	n.lay(layout.InitConfig, []byte(strings.Replace(string(config), "encryptionAlgorithm:", "certificateValidityPeriod: "+life.String()+"\nencryptionAlgorithm:", 1)))
	for _, phase := range []string{"certs", "kubeconfig"} {
		if err := run("init", "phase", phase, "all", "--config", layout.InitConfig); err != nil {
			t.Fatal(err)
		}
	}
	before, err := c.Dates()
	if err != nil || len(before.Made) != len(leafCertificates)+len(kubeconfigs) {
		t.Fatalf("%+v, %v", before, err)
	}
	// Names that came later stay, too.
	const later = "api.example.net"
	k := &Kubeadm{Root: n.root}
	next, err := k.withNames(servingCert(t, n.root), []string{later})
	if err != nil {
		t.Fatal(err)
	}
	n.lay(servingCertificate, next)
	was := servingCert(t, n.root)
	began := time.Now()
	n.renew = func(time.Duration) error { return run("certs", "renew", "all", "--config", layout.CertsConfig) }
	time.Sleep(time.Until(before.Made[0].Until.Add(-life + 2*time.Second))) // dates are whole seconds, and the new ones must differ
	if err := c.Renew(t.Context(), self); err != nil {
		t.Fatal(err)
	}
	after, err := c.Dates()
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range after.Made {
		if off := m.Until.Sub(began.Add(life)).Abs(); off > time.Minute || m.Made().Before(began.Add(-time.Second)) {
			t.Errorf("%s lasts from %s until %s, expected %s from now on", m.Name, m.From, m.Until, life)
		}
	}
	is := servingCert(t, n.root)
	if key, ok := is.PublicKey.(*ecdsa.PublicKey); !ok || key.Curve != elliptic.P256() || key.Equal(was.PublicKey) {
		t.Errorf("the key of the API server is a %T, expected another one of P-256", is.PublicKey)
	}
	if diff := cmp.Diff([]any{was.DNSNames, fmt.Sprint(was.IPAddresses)}, []any{is.DNSNames, fmt.Sprint(is.IPAddresses)}); diff != "" {
		t.Errorf("names and addresses: %s", diff)
	}
	if !isFor(is, "147.75.194.92") || !isFor(is, later) {
		t.Errorf("the Elastic IP is not among %v, or %s not among %v", is.IPAddresses, later, is.DNSNames)
	}
}

func servingCert(t *testing.T, root string) *x509.Certificate {
	t.Helper()
	base := filepath.Join(root, layout.KubernetesPKI, "apiserver")
	pair, err := tls.LoadX509KeyPair(base+".crt", base+".key")
	if err != nil {
		t.Fatal(err)
	}
	return pair.Leaf
}

func copyTo(t *testing.T, from, to string) {
	t.Helper()
	in, err := os.Open(from)
	if err != nil {
		t.Fatal(err)
	}
	defer in.Close()
	out, err := os.OpenFile(to, os.O_CREATE|os.O_WRONLY, 0o755)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := io.Copy(out, in); err != nil {
		t.Fatal(err)
	}
	if err := out.Close(); err != nil {
		t.Fatal(err)
	}
}
