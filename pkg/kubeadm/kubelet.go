package kubeadm

import (
	"context"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"math/big"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/mustermetal/muster/pkg/kubeapi"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/plan"
)

// serving is the kubelet's serving certificate, without dates where there is none that it
// signed itself: one that a person laid there is theirs to renew.
func (c *Certificates) serving() plan.Certificate {
	const path = layout.KubeletPKI + "/kubelet.crt" // spec.kubernetes.kubelet may name another one
	data, err := os.ReadFile(c.path(path))
	if err != nil {
		return plan.Certificate{}
	}
	block, _ := pem.Decode(data)
	if block == nil {
		return plan.Certificate{}
	}
	cert, err := x509.ParseCertificate(block.Bytes)
	if err != nil || !strings.Contains(cert.Subject.CommonName, "@") { // NAME@SECONDS
		return plan.Certificate{}
	}
	return plan.Certificate{Name: path, From: cert.NotBefore, Until: cert.NotAfter}
}

// RenewServing has the kubelet make its serving certificate anew, which it signs itself
// and never renews. It starts anew for that; its pods run on.
func (c *Certificates) RenewServing(ctx context.Context) error {
	if err := c.put(layout.RenewServing, nil, 0o600); err != nil {
		return err
	}
	return c.Units.Restart(ctx, layout.UnitKubelet)
}

// Rejoin has the kubelet ask for another client certificate when its own has ended. A
// worker does it with a bootstrap token, as it joined. A control plane holds the CA and
// needs nobody, since after a long time without power all may be in the same case.
func (c *Certificates) Rejoin(ctx context.Context, n plan.Node, j plan.Join) error {
	var user kubeapi.User
	user.Token = j.Token
	if j.ControlPlane {
		a, err := ReadAuthorities(filepath.Join(c.path(layout.PKI), "kubernetes"))
		if err != nil {
			return err
		}
		cert, key, err := a.kubeletCertificate(n.Name, time.Now())
		if err != nil {
			return fmt.Errorf("issuing a bootstrap certificate for the kubelet: %w", err)
		}
		user.Cert, user.Key = cert, key
	}
	conf, err := kubeapi.Kubeconfig(j.Server, j.CA, user)
	if err != nil {
		return fmt.Errorf("generating %s: %w", layout.KubeletJoins, err)
	}
	if err := c.put(layout.KubeletJoins, conf, 0o600); err != nil {
		return err
	}
	return c.Units.Restart(ctx, layout.UnitKubelet)
}

// Rejoined takes away what Rejoin left, once the kubelet has its certificate.
func (c *Certificates) Rejoined() error {
	if err := os.Remove(c.path(layout.KubeletJoins)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("removing bootstrap credentials: %w", err)
	}
	return nil
}

// rejoinLife is how long the certificate lasts with which a kubelet asks for its own.
const rejoinLife = time.Hour

// kubeletCertificate makes one that says of its holder what a kubelet's own does.
func (a Authorities) kubeletCertificate(node string, now time.Time) (certPEM, keyPEM []byte, err error) {
	ca, signer, err := a.signing()
	if err != nil {
		return nil, nil, err
	}
	key, keyPEM, err := newKey()
	if err != nil {
		return nil, nil, err
	}
	serial, err := rand.Int(rand.Reader, new(big.Int).Lsh(big.NewInt(1), 120))
	if err != nil {
		return nil, nil, err
	}
	template := &x509.Certificate{
		SerialNumber: serial, Subject: pkix.Name{CommonName: "system:node:" + node, Organization: []string{"system:nodes"}},
		NotBefore: now.Add(-5 * time.Minute).UTC(), NotAfter: now.Add(rejoinLife).UTC(),
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}, BasicConstraintsValid: true,
	}
	der, err := x509.CreateCertificate(rand.Reader, template, ca, key.Public(), signer)
	if err != nil {
		return nil, nil, err
	}
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), keyPEM, nil
}
