package kubeadm

import (
	"context"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/mustermetal/muster/pkg/kubeadm/internal/config"
	"github.com/mustermetal/muster/pkg/kubeapi"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/plan"
)

// Containers are those of the static pods on this server.
type Containers interface {
	// Began says since when a container of that name runs; no time when none does.
	Began(ctx context.Context, name string) (time.Time, error)
	// End ends it, and the kubelet starts another one.
	End(ctx context.Context, name string) error
}

// Certificates are Kubernetes' own on this server: those that kubeadm makes on a
// control plane, a year each, and the kubelet's.
type Certificates struct {
	// Version is that of the kubeadm which is here, as v1.36.3: clusters are upgraded,
	// and it refuses one that is much older than itself.
	Version    func(ctx context.Context) (string, error)
	Units      Units
	Containers Containers
	Write      WriteFile
	Flush      func(dirs ...string) error // as in Kubeadm
	Root       string                     // "/"; another directory in tests
}

const (
	superAdminConf = "/etc/kubernetes/super-admin.conf" // where kubeadm init ran alone
	schedulerConf  = "/etc/kubernetes/scheduler.conf"
)

// kubeconfigs have a certificate in them that kubeadm made.
var kubeconfigs = []string{layout.AdminConf, superAdminConf, controllerManagerConf, schedulerConf}

// readOnce are the components that read their kubeconfig when they start and never
// again. The API server and etcd read renewed files while they run.
var readOnce = []struct{ container, conf string }{
	{"kube-controller-manager", controllerManagerConf},
	{"kube-scheduler", schedulerConf},
}

// Dates reads all certificates.
func (c *Certificates) Dates() (plan.NodeCertificates, error) {
	var n plan.NodeCertificates
	add := func(one plan.Certificate, signer string) {
		if _, err := os.Stat(c.path(layout.KubernetesPKI + "/" + signer)); errors.Is(err, fs.ErrNotExist) {
			n.Foreign = append(n.Foreign, one)
			return
		}
		n.Made = append(n.Made, one)
	}
	for _, name := range leafCertificates {
		one, err := c.inFile(layout.KubernetesPKI + "/" + name + ".crt")
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return n, err
		}
		add(one, signerOf(name))
	}
	for _, conf := range kubeconfigs {
		one, err := c.inKubeconfig(conf)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return n, err
		}
		add(one, caKey)
	}
	// Without one that can be read the kubelet needs another one, as at the end of it.
	n.Client, _ = c.inKubeconfig(layout.KubeletConf)
	n.Serving = c.serving()
	return n, nil
}

// signerOf is the key that signs a leaf.
func signerOf(leaf string) string {
	switch leaf {
	case "apiserver", "apiserver-kubelet-client":
		return caKey
	case "front-proxy-client":
		return frontKey
	}
	return etcdKey
}

func (c *Certificates) inFile(path string) (plan.Certificate, error) {
	cert, err := readCertificate(c.Root, path)
	if err != nil {
		return plan.Certificate{Name: path}, err
	}
	return plan.Certificate{Name: path, From: cert.NotBefore, Until: cert.NotAfter}, nil
}

func (c *Certificates) inKubeconfig(path string) (plan.Certificate, error) {
	a, err := kubeapi.Load(c.Root, path)
	if err != nil {
		return plan.Certificate{Name: path}, fmt.Errorf("reading %s: %w", path, err)
	}
	if a.Client == nil {
		return plan.Certificate{Name: path}, fmt.Errorf("no certificate found in %s", path)
	}
	cert, err := x509.ParseCertificate(a.Client.Certificate[0])
	if err != nil {
		return plan.Certificate{Name: path}, fmt.Errorf("%s: %w", path, err)
	}
	return plan.Certificate{Name: path, From: cert.NotBefore, Until: cert.NotAfter}, nil
}

// Renew has kubeadm renew what it made on this control plane. Names, addresses and how
// long they last stay. API server and etcd take them up while they run; who does not is
// for Restart.
func (c *Certificates) Renew(ctx context.Context, n plan.Node) error {
	before, err := c.Dates()
	if err != nil {
		return err
	}
	version, err := c.Version(ctx)
	if err != nil {
		return err
	}
	file, err := config.Renewal(version, n, plan.CertificateLife(before.Made))
	if err != nil {
		return err
	}
	if err := c.put(layout.CertsConfig, file, 0o600); err != nil {
		return err
	}
	if err := c.keepFormer(); err != nil {
		return err
	}
	if err := c.Units.Start(ctx, layout.UnitKubeadmCerts); err != nil {
		return errors.Join(fmt.Errorf("renewing the certificates: %w", err), c.Recover(ctx))
	}
	after, err := c.Dates()
	if err != nil {
		return errors.Join(fmt.Errorf("reading the renewed certificates: %w", err), c.Recover(ctx))
	}
	if err := c.Flush(c.path(layout.Kubernetes)); err != nil {
		return err
	}
	if err := c.forgetFormer(); err != nil {
		return err
	}
	was, is := plan.RenewalOf(before.Made, time.Now()).First, plan.RenewalOf(after.Made, time.Now()).First
	if is.Name == was.Name && is.Until.Equal(was.Until) { // one that a fast clock made may have ended later
		return fmt.Errorf("kubeadm succeeded, but the certificate in %s still expires at %s; see journalctl -u kubeadm-certs", is.Name, is.Until.Format(time.RFC3339))
	}
	return nil
}

// Outdated names the components that run with a certificate of which their kubeconfig
// has a newer one: they are refused at its end, whatever the files say.
func (c *Certificates) Outdated(ctx context.Context) ([]string, error) {
	var out []string
	for _, r := range readOnce {
		cert, err := c.inKubeconfig(r.conf)
		if errors.Is(err, fs.ErrNotExist) {
			continue // a worker
		}
		if err != nil {
			return out, err
		}
		began, err := c.Containers.Began(ctx, r.container)
		if err != nil {
			return out, err
		}
		if !began.IsZero() && began.Before(cert.Made()) {
			out = append(out, r.container)
		}
	}
	return out, nil
}

// Restart ends components and returns when others run in their places.
func (c *Certificates) Restart(ctx context.Context, components []string) error {
	was := map[string]time.Time{}
	for _, name := range components {
		began, err := c.Containers.Began(ctx, name)
		if err != nil {
			return err
		}
		if err := c.Containers.End(ctx, name); err != nil {
			return err
		}
		was[name] = began
	}
	for _, name := range components {
		if err := awaitAnother(ctx, c.Containers, name, was[name]); err != nil {
			return err
		}
	}
	return nil
}

// awaitAnother waits for a container that began after the one that was ended. The kubelet
// starts it at once, or after some seconds where it ended more often.
func awaitAnother(ctx context.Context, containers Containers, name string, was time.Time) error {
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	for {
		if began, err := containers.Began(ctx, name); err == nil && began.After(was) {
			return nil
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("%s was stopped to reload its configuration, but the kubelet has not restarted it; see journalctl -u kubelet", name)
		case <-tick.C:
		}
	}
}

// former holds the files as they were before kubeadm began, and lies beside them, so that
// it goes with them at a reset: kubeadm writes in place and
// calls no fsync, and an etcd without its certificate is a voter that does not come back.
type former struct {
	Version int               `json:"version"`
	Files   map[string][]byte `json:"files"` // by path
}

const formerVersion = 1

func (c *Certificates) keepFormer() error {
	f := former{Version: formerVersion, Files: map[string][]byte{}}
	paths := append([]string(nil), kubeconfigs...)
	for _, name := range leafCertificates {
		paths = append(paths, layout.KubernetesPKI+"/"+name+".crt", layout.KubernetesPKI+"/"+name+".key")
	}
	for _, path := range paths {
		data, err := os.ReadFile(c.path(path))
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return fmt.Errorf("backing up the certificates: %w", err)
		}
		f.Files[path] = data
	}
	data, err := json.Marshal(f)
	if err != nil {
		return fmt.Errorf("backing up the certificates: %w", err)
	}
	return c.put(layout.FormerCerts, data, 0o600)
}

// Recover brings back what a renewal began to write over and did not finish.
func (c *Certificates) Recover(ctx context.Context) error {
	data, err := os.ReadFile(c.path(layout.FormerCerts))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err := c.Units.Stop(ctx, layout.UnitKubeadmCerts); err != nil { // it may have outlived the agent
		return err
	}
	var f former
	if err == nil {
		err = json.Unmarshal(data, &f)
	}
	if err == nil && f.Version != formerVersion {
		err = fmt.Errorf("unsupported version %d (this agent supports %d)", f.Version, formerVersion)
	}
	if err != nil {
		return fmt.Errorf("reading the certificate backup %s: %w", layout.FormerCerts, err)
	}
	for path, content := range f.Files {
		perm := fs.FileMode(0o600)
		if strings.HasSuffix(path, ".crt") {
			perm = 0o644
		}
		if err := c.put(path, content, perm); err != nil {
			return err
		}
	}
	return c.forgetFormer()
}

func (c *Certificates) forgetFormer() error {
	if err := os.Remove(c.path(layout.FormerCerts)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("removing the certificate backup: %w", err)
	}
	return nil
}

func (c *Certificates) path(p string) string { return filepath.Join(c.Root, p) }

func (c *Certificates) put(path string, data []byte, perm fs.FileMode) error {
	if err := c.Write(c.path(path), data, perm); err != nil {
		return fmt.Errorf("writing %s: %w", path, err)
	}
	return nil
}
