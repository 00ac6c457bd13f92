package kubeadm

import (
	"context"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"gopkg.in/yaml.v3"

	"github.com/mustermetal/muster/pkg/kubeadm/internal/config"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/plan"
)

const servingCertificate = layout.KubernetesPKI + "/apiserver.crt"

// MissingNames are those of the cluster file that the certificate of this server's API
// server lacks: kubeadm gives it the names of the day on which it makes it, and copies them
// when it renews it.
func (k *Kubeadm) MissingNames(n plan.Node) ([]string, error) {
	cert, err := readCertificate(k.Root, servingCertificate)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	return slices.DeleteFunc(config.CertSANs(InitInput{Cluster: k.Cluster, Node: n}), func(name string) bool { return isFor(cert, name) }), nil
}

func isFor(cert *x509.Certificate, name string) bool {
	if ip := net.ParseIP(name); ip != nil {
		return slices.ContainsFunc(cert.IPAddresses, ip.Equal)
	}
	return slices.ContainsFunc(cert.DNSNames, func(has string) bool { return strings.EqualFold(has, name) })
}

// AddNames makes the certificate anew with the missing ones, and has kubeadm give them to
// later control planes. Everything else of it stays, the key, too: so one file is replaced,
// and there is no moment in which the pair does not fit. The API server reads it again within
// a minute.
func (k *Kubeadm) AddNames(ctx context.Context, n plan.Node) error {
	missing, err := k.MissingNames(n)
	if err != nil || len(missing) == 0 {
		return err
	}
	cert, err := readCertificate(k.Root, servingCertificate)
	if err != nil {
		return err
	}
	next, err := k.withNames(cert, missing)
	if err != nil {
		return fmt.Errorf("adding %s to the certificate in %s: %w", strings.Join(missing, ", "), servingCertificate, err)
	}
	share := func(configuration *yaml.Node) (bool, error) { return config.AddCertSANs(configuration, missing) }
	if err := k.reconfigure(ctx, share); err != nil {
		return err
	}
	return k.put(servingCertificate, next, 0o644)
}

func (k *Kubeadm) withNames(cert *x509.Certificate, more []string) ([]byte, error) {
	ca, err := readCertificate(k.Root, layout.KubernetesPKI+"/"+caCert)
	if err != nil {
		return nil, err
	}
	keyPEM, err := os.ReadFile(k.path(layout.KubernetesPKI + "/" + caKey))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, errors.New("the CA key is not on this server; reissue the certificate on the machine that has the key")
	}
	if err != nil {
		return nil, fmt.Errorf("reading the CA key: %w", err)
	}
	key, err := privateKey(keyPEM)
	if err != nil {
		return nil, fmt.Errorf("parsing the CA key: %w", err)
	}
	if err := cert.CheckSignatureFrom(ca); err != nil {
		return nil, fmt.Errorf("the certificate is not signed by the cluster CA, so muster does not manage it (%w); reissue it with the CA that signed it", err)
	}
	next := *cert
	for _, name := range more {
		if ip := net.ParseIP(name); ip != nil {
			next.IPAddresses = append(next.IPAddresses, ip)
		} else {
			next.DNSNames = append(next.DNSNames, name)
		}
	}
	next.DNSNames = slices.Sorted(slices.Values(next.DNSNames)) // as kubeadm has them
	next.SignatureAlgorithm = x509.UnknownSignatureAlgorithm    // that of the key which signs
	if next.SerialNumber, err = newSerial(); err != nil {
		return nil, err
	}
	der, err := x509.CreateCertificate(rand.Reader, &next, ca, cert.PublicKey, key)
	if err != nil {
		return nil, err
	}
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), nil
}

func newSerial() (*big.Int, error) {
	return rand.Int(rand.Reader, new(big.Int).Lsh(big.NewInt(1), 120))
}

func readCertificate(root, path string) (*x509.Certificate, error) {
	data, err := os.ReadFile(filepath.Join(root, path))
	if err != nil {
		return nil, fmt.Errorf("reading a certificate: %w", err)
	}
	block, _ := pem.Decode(data)
	if block == nil {
		return nil, fmt.Errorf("no certificate found in %s", path)
	}
	cert, err := x509.ParseCertificate(block.Bytes)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return cert, nil
}
