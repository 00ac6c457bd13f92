package kubeadm

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"time"

	"github.com/mustermetal/muster/pkg/kubeapi"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/plan"
)

// CARenewal gives the cluster's CAs new certificates for the same keys. All pins and all
// certificates that they signed stay valid, so servers may take them one at a time.
// Certificates are PEM, one after the other.
type CARenewal struct {
	Kubeadm      *Kubeadm
	Certificates *Certificates
}

// End is when the first CA on this server ends.
func (r CARenewal) End() (end time.Time) {
	for _, p := range pairs {
		if cert, err := r.installed(p.cert); err == nil && (end.IsZero() || cert.NotAfter.Before(end)) {
			end = cert.NotAfter
		}
	}
	return end
}

func (r CARenewal) installed(name string) (*x509.Certificate, error) {
	return readCertificate(r.Kubeadm.Root, filepath.Join(layout.KubernetesPKI, name))
}

// Issue makes the new certificates, on a control plane, and stores nothing.
func (r CARenewal) Issue(now time.Time) (certificates []byte, until time.Time, err error) {
	a, err := ReadAuthorities(r.Kubeadm.authorityDir())
	if err != nil {
		return nil, until, err
	}
	until = now.Add(authorityLife)
	for _, p := range pairs {
		cert, err := r.installed(p.cert)
		key, noKey := privateKey(a.files[p.key])
		serial, noSerial := newSerial()
		if err := errors.Join(err, noKey, noSerial); err != nil {
			return nil, until, err
		}
		cert.SerialNumber, cert.NotAfter = serial, until
		der, err := x509.CreateCertificate(rand.Reader, cert, cert, cert.PublicKey, key)
		if err != nil {
			return nil, until, fmt.Errorf("renewing %s: %w", p.cert, err)
		}
		certificates = append(certificates, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})...)
	}
	return certificates, until, nil
}

// successor finds the certificate that may replace one here: of the same name and key, signed
// by that key, and no shorter. So it does not matter who passed it on.
func (r CARenewal) successor(name string, certificates []byte) (found []byte, later bool) {
	was, err := r.installed(name)
	if err != nil {
		return nil, false // workers have one of the three
	}
	for block, rest := pem.Decode(certificates); block != nil; block, rest = pem.Decode(rest) {
		is, err := x509.ParseCertificate(block.Bytes)
		if err == nil && is.IsCA && is.CheckSignatureFrom(was) == nil && !is.NotAfter.Before(was.NotAfter) &&
			bytes.Equal(is.RawSubject, was.RawSubject) && bytes.Equal(is.RawSubjectPublicKeyInfo, was.RawSubjectPublicKeyInfo) {
			return pem.EncodeToMemory(block), is.NotAfter.After(was.NotAfter)
		}
	}
	return nil, false
}

// Newer says whether the certificates renew the cluster CA of this server.
func (r CARenewal) Newer(certificates []byte) bool {
	_, later := r.successor(caCert, certificates)
	return later
}

// Install writes them, and restarts what reads a CA only when it starts.
func (r CARenewal) Install(ctx context.Context, certificates []byte, controlPlane bool) error {
	if err := r.write(certificates, controlPlane); err != nil {
		return err
	}
	if controlPlane {
		if err := r.publish(ctx); err != nil {
			return err
		}
		for _, component := range []string{"etcd", "kube-apiserver", "kube-controller-manager", "kube-scheduler"} {
			if err := r.restart(ctx, component); err != nil {
				return err
			}
		}
	}
	return r.Kubeadm.Units.Restart(ctx, layout.UnitKubelet)
}

// restart restarts a component that is older than the file that was written last, while etcd
// can spare it.
func (r CARenewal) restart(ctx context.Context, component string) error {
	k := r.Kubeadm
	ctx, cancel := context.WithTimeout(ctx, planeDeadline)
	defer cancel()
	written, err := os.Stat(k.path(schedulerConf))
	began, unknown := r.Certificates.Containers.Began(ctx, component)
	if err := errors.Join(err, unknown); err != nil || began.After(written.ModTime()) {
		return err
	}
	if members, err := k.EtcdMembers(ctx); err != nil || plan.AllVote(members) != nil {
		return errors.Join(err, plan.AllVote(members))
	}
	return errors.Join(r.Certificates.Restart(ctx, []string{component}), awaitSteady(ctx, 0, k.Healthy))
}

func (r CARenewal) write(certificates []byte, controlPlane bool) error {
	k := r.Kubeadm
	for _, p := range pairs {
		cert, _ := r.successor(p.cert, certificates)
		if cert == nil {
			continue
		}
		err := k.put(filepath.Join(layout.KubernetesPKI, p.cert), cert, 0o644)
		if err == nil && controlPlane {
			err = k.Write(filepath.Join(k.authorityDir(), p.cert), cert, 0o600)
		}
		if err != nil {
			return err
		}
	}
	for _, path := range append([]string{layout.KubeletConf}, kubeconfigs...) {
		was, err := os.ReadFile(k.path(path))
		conf, noCA := r.withCA(was)
		if err = errors.Join(err, noCA); err == nil && !bytes.Equal(conf, was) {
			err = k.put(path, conf, 0o600)
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

var embeddedCA = regexp.MustCompile(`certificate-authority-data: \S+`)

// withCA is a kubeconfig with this server's certificate of the cluster CA.
func (r CARenewal) withCA(conf []byte) ([]byte, error) {
	ca, err := os.ReadFile(r.Kubeadm.path(filepath.Join(layout.KubernetesPKI, caCert)))
	return embeddedCA.ReplaceAllLiteral(conf, base64.StdEncoding.AppendEncode([]byte("certificate-authority-data: "), ca)), err
}

// publish updates the ConfigMap from which kubeadm join takes the CA.
func (r CARenewal) publish(ctx context.Context) error {
	api, err := r.Kubeadm.admin()
	if err != nil {
		return err
	}
	at := kubeapi.At("/api/v1/namespaces/kube-public/configmaps/cluster-info")
	var info struct{ Data struct{ Kubeconfig string } }
	if err := api.Call(ctx, http.MethodGet, at, nil, &info); kubeapi.HasCode(err, http.StatusNotFound) {
		return nil
	} else if err != nil {
		return fmt.Errorf("reading ConfigMap kube-public/cluster-info: %w", err)
	}
	conf, err := r.withCA([]byte(info.Data.Kubeconfig))
	if err != nil {
		return err
	}
	return api.send(ctx, http.MethodPatch, at, map[string]any{"data": map[string]string{"kubeconfig": string(conf)}})
}
