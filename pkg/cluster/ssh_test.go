package cluster

import (
	"crypto/ed25519"
	"crypto/rand"
	"encoding/pem"
	"fmt"
	"strings"
	"testing"

	"golang.org/x/crypto/ssh"
)

func TestAuthorizedKeys(t *testing.T) {
	private := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	signer, err := ssh.NewSignerFromKey(private)
	if err != nil {
		t.Fatal(err)
	}
	block, err := ssh.MarshalPrivateKey(private, "")
	if err != nil {
		t.Fatal(err)
	}
	certificate := &ssh.Certificate{Key: signer.PublicKey(), CertType: ssh.UserCert}
	if err := certificate.SignCert(rand.Reader, signer); err != nil {
		t.Fatal(err)
	}
	line := func(k ssh.PublicKey) string { return strings.TrimSpace(string(ssh.MarshalAuthorizedKey(k))) }
	public, secret := line(signer.PublicKey()), string(pem.EncodeToMemory(block))
	body := strings.Split(secret, "\n")[1][:20]
	for _, row := range []struct{ name, key, want string }{
		{"plain", public, ""},
		{"options and comment", `from="10.0.0.0/8",no-pty ` + public + " José's laptop\n", ""},
		{"private key", secret, "a private key"},
		{"PuTTY private key", "PuTTY-User-Key-File-3: " + body, "is a private key"},
		{"two keys", public + "\n" + public, "contains a line break"},
		{"truncated", public[:40], "is not a valid SSH public key"},
		{"file name", "~/.ssh/id_ed25519.pub", "is not a valid SSH public key"},
		{"certificate", line(certificate), "is an SSH certificate"},
	} {
		t.Run(row.name, func(t *testing.T) {
			c, problems := parseAndFollow(t, fmt.Appendf(nil, `apiVersion: muster/v1alpha1
kind: Cluster
metadata: {name: lab}
spec:
  id: 5b0c6d1f9e2a47b88c3d4e5f60718293
  platform: nocloud
  servers: {expect: 1, controlPlanes: 1, workloads: all}
  kubernetes: {version: v1.36.3}
  ssh: {authorizedKeys: [%q]}
`, row.key))
			var output string
			for _, p := range problems {
				if p.Severity == SeverityError {
					output += p.Message + p.Hint + p.Excerpt()
				}
			}
			if !strings.Contains(output, row.want) || (output == "") != (row.want == "") || strings.Contains(output, body) {
				t.Fatalf("got %q, want %q and no private key", output, row.want)
			}
			if row.want == "" && Shown(c).Spec.SSH.AuthorizedKeys[0] != row.key {
				t.Errorf("the public key is redacted: %q", Shown(c).Spec.SSH.AuthorizedKeys)
			}
		})
	}
}
