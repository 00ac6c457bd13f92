package main

import (
	"cmp"
	"context"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"log/syslog"
	"os"
	"path/filepath"
	"time"

	"github.com/mustermetal/muster/cmd/internal/credential"
	"github.com/mustermetal/muster/pkg/cli"
	"github.com/mustermetal/muster/pkg/input"
	"github.com/mustermetal/muster/pkg/kubeapi"
	"github.com/mustermetal/muster/pkg/layout"
)

const signHelp = `bootstrap sign reads a certificate signing request from standard input, and prints a Kubernetes
client certificate for the user in its common name. Run it on a control plane. userdata kubeconfig
runs it for you (see docs/kubeconfig.md).

The user is a cluster administrator, unless you pass --read-only. Only --read-only needs a running
API server. Kubernetes cannot revoke the certificate.

Usage: bootstrap sign [--for DURATION] [--read-only] [-o text|json] < REQUEST

Examples:
  openssl req -new -newkey rsa:3072 -nodes -keyout bob.key -subj /CN=bob -out bob.csr
  bootstrap sign --read-only --for 8h < bob.csr > bob.crt
  journalctl -t muster-sign              # list the certificates that this server has signed

Exit codes: 0 success, 1 failed, 64 usage error, 65 invalid request, 69 this server has no CA key
or its API server is unavailable, 77 not root.
`

var signCommand = cli.Command{
	Name: "sign", Help: signHelp, Root: "it reads the key of the cluster CA",
	Summary: "sign a short-lived Kubernetes client certificate for a user",
	Flags: func(set *flag.FlagSet) cli.Run {
		g := signer{root: "/", log: logToJournal}
		cli.DurationVar(set, &g.lifetime, "for", credential.DefaultLifetime, "the certificate's lifetime, a `duration` from 10m to 30d")
		set.BoolVar(&g.readOnly, "read-only", false, "allow only reading, and no access to Secrets")
		set.String("o", "text", "the output `format`: text or json")
		return func(ctx context.Context, s cli.Streams, _ []string) error { return g.run(ctx, s) }
	},
}

// signer is one run of bootstrap sign.
type signer struct {
	root     string
	lifetime time.Duration
	readOnly bool
	log      func(line string) error
}

func (g signer) run(ctx context.Context, s cli.Streams) error {
	if err := credential.CheckLifetime(g.lifetime); err != nil {
		return cli.Wrong(fmt.Errorf("--for: %w", err))
	}
	data, err := input.Read("standard input", s.In, input.MaxKey)
	if err != nil {
		return err
	}
	request, err := credential.ParseRequest(data)
	if err != nil {
		return cli.Exit(cli.Data, fmt.Errorf("invalid certificate signing request: %w", err))
	}
	ca, caErr := g.keyPair("ca")
	serving, servingErr := g.keyPair("apiserver")
	admin, adminErr := g.localAdmin()
	if err := cmp.Or(caErr, servingErr, adminErr); errors.Is(err, fs.ErrNotExist) {
		return cli.Exit(cli.Unavailable, fmt.Errorf("this server cannot sign certificates (%w); use a control plane that has joined and has the CA key", err))
	} else if err != nil {
		return err
	}
	if g.readOnly {
		if err := grantViewers(ctx, admin.API()); err != nil {
			return cli.Exit(cli.Unavailable, fmt.Errorf("cannot create the roles for read-only users: %w; run bootstrap status", err))
		}
	}
	now := time.Now()
	cert, err := request.Sign(ca, g.readOnly, g.lifetime, now)
	if err != nil {
		return err
	}
	r := credential.Response{
		Version: credential.Version, Certificate: certificatesPEM(cert.Raw), CA: certificatesPEM(ca.Certificate...),
		Issued: now.UTC(), Address: admin.Server.Host, Names: serving.Leaf.DNSNames,
	}
	for _, ip := range serving.Leaf.IPAddresses {
		r.Names = append(r.Names, ip.String())
	}
	// A broken journal must not lock out the administrator who has to repair the server.
	if err := g.log(issuance(cert)); err != nil {
		r.Warning = fmt.Sprintf("the certificate was not logged: %v; check systemd-journald", err)
		fmt.Fprintln(s.Err, "warning:", r.Warning)
	}
	if s.JSON {
		return s.WriteJSON(r)
	}
	_, err = fmt.Fprint(s.Out, r.Certificate)
	return err
}

// localAdmin uses this server's API server, which controller-manager.conf names. admin.conf names
// the endpoint.
func (g signer) localAdmin() (kubeapi.Access, error) {
	admin, adminErr := kubeapi.Load(g.root, layout.AdminConf)
	local, localErr := kubeapi.Load(g.root, layout.Kubernetes+"/controller-manager.conf")
	admin.Server = local.Server
	return admin, cmp.Or(adminErr, localErr)
}

func (g signer) keyPair(name string) (tls.Certificate, error) {
	path := filepath.Join(g.root, layout.KubernetesPKI, name)
	pair, err := tls.LoadX509KeyPair(path+".crt", path+".key")
	if err != nil {
		err = fmt.Errorf("reading %s.crt and its key: %w", name, err)
	}
	return pair, err
}

func certificatesPEM(certificates ...[]byte) string {
	var text []byte
	for _, der := range certificates {
		text = append(text, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})...)
	}
	return string(text)
}

// issuance identifies a certificate by the credential ID that the API server's audit log uses.
func issuance(cert *x509.Certificate) string {
	return fmt.Sprintf("signed a client certificate: user=%q group=%s expires=%s login=%q X509SHA256=%x", cert.Subject.CommonName,
		cert.Subject.Organization[0], cert.NotAfter.Format(time.RFC3339), cmp.Or(os.Getenv("SUDO_USER"), "root"), sha256.Sum256(cert.Raw))
}

func logToJournal(line string) error {
	w, err := syslog.New(syslog.LOG_AUTHPRIV, "muster-sign")
	if err != nil {
		return err
	}
	return errors.Join(w.Notice(line), w.Close())
}
