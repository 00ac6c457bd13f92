// Package kubeconfig merges a context into a user's kubeconfig files, and caches the client
// certificates of its exec credential. It edits YAML nodes, because client-go's clientcmd drops
// comments and unknown fields, and does not write atomically.
package kubeconfig

import (
	"bytes"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"errors"
	"fmt"
	"slices"
)

// ErrConflict means that the context's name is in use for another cluster.
var ErrConflict = errors.New("belongs to another cluster")

const execVersion = "client.authentication.k8s.io/v1"

// Context is a kubeconfig context with its cluster and user.
type Context struct {
	Name       string
	Server     string // URL
	ServerName string // to verify instead of the URL's host; optional
	CA         string // PEM
	// Exec is the command that prints the credential. If it is empty, Credential is embedded.
	Exec       []string
	Credential Credential
}

// Standalone returns a kubeconfig that contains only this context.
func (c Context) Standalone(asJSON bool) ([]byte, error) {
	d, err := parse("", nil)
	if err != nil {
		return nil, err
	}
	d.json = asJSON
	if err := c.mergeInto([]*document{d}, d); err != nil {
		return nil, err
	}
	return d.encode()
}

// entry names the cluster and the user. The prefix keeps them apart from other tools' entries.
func (c Context) entry() string { return "muster-" + c.Name }

// mergeInto updates each entry in the first document that has it, which is the one that kubectl
// reads. New entries go to fallback.
func (c Context) mergeInto(documents []*document, fallback *document) error {
	encode := func(text string) string { return base64.StdEncoding.EncodeToString([]byte(text)) }
	user := fields{"exec": "", "client-certificate": "", "client-key": "", "token": "", "tokenFile": "",
		"client-certificate-data": encode(c.Credential.Certificate), "client-key-data": encode(c.Credential.Key)}
	if len(c.Exec) > 0 {
		user["client-certificate-data"], user["client-key-data"] = "", ""
		user["exec"] = fields{"apiVersion": execVersion, "command": c.Exec[0], "args": c.Exec[1:], "interactiveMode": "IfAvailable",
			"installHint": "Install muster's userdata, then run userdata kubeconfig again."}
	}
	first := func(has func(*document) bool) *document {
		if i := slices.IndexFunc(documents, has); i >= 0 {
			return documents[i]
		}
		return fallback
	}
	put := func(kind, name string, f fields) error {
		return first(func(d *document) bool { return d.find(kind, name) != nil }).put(kind, name, f)
	}
	current := first(func(d *document) bool { return text(d.top(), "current-context") != "" })
	current.changed = true
	return errors.Join(
		put("cluster", c.entry(), fields{"server": c.Server, "tls-server-name": c.ServerName, "certificate-authority-data": encode(c.CA),
			"certificate-authority": "", "insecure-skip-tls-verify": ""}),
		put("user", c.entry(), user),
		put("context", c.Name, fields{"cluster": c.entry(), "user": c.entry()}),
		set(current.top(), fields{"current-context": c.Name}),
	)
}

// conflict checks the entries that mergeInto would replace. It compares the CAs' keys, which stay
// the same when a CA is renewed.
func (c Context) conflict(documents []*document) error {
	lookUp := func(kind, name, key string) (path, value string) {
		for _, d := range documents {
			if entry := d.find(kind, name); entry != nil {
				return d.path, text(child(entry, kind), key)
			}
		}
		return "", ""
	}
	if path, cluster := lookUp("context", c.Name, "cluster"); path != "" && cluster != c.entry() {
		return fmt.Errorf("context %q in %s %w", c.Name, path, ErrConflict)
	}
	path, data := lookUp("cluster", c.entry(), "certificate-authority-data")
	if ca, _ := base64.StdEncoding.DecodeString(data); path != "" && !bytes.Equal(publicKey(ca), publicKey([]byte(c.CA))) {
		return fmt.Errorf("the CA of %q in %s %w", c.entry(), path, ErrConflict)
	}
	return nil
}

// publicKey returns the key in a PEM certificate, or the input if it is not a certificate.
func publicKey(data []byte) []byte {
	if block, _ := pem.Decode(data); block != nil {
		if cert, err := x509.ParseCertificate(block.Bytes); err == nil {
			return cert.RawSubjectPublicKeyInfo
		}
	}
	return data
}
