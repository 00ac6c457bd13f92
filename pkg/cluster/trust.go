package cluster

import (
	"crypto/x509"
	"encoding/pem"
	"errors"
	"path"
	"strings"
	"unicode"

	"github.com/mustermetal/muster/pkg/input"
)

// Trust configures the certificate authorities that servers trust in addition to the system's, for
// downloads and image pulls. The system's trust store is not modified.
type Trust struct {
	// CAs are CA certificates. Each element is either PEM text or the path of a PEM file, relative
	// to the cluster file. `userdata render` embeds the files in the user-data.
	CAs []string `yaml:"cas,omitempty" example:"[corp-ca.pem]"`
}

// PEM returns all the certificates of a parsed cluster file, or "" if there are none.
func (t Trust) PEM() string { return strings.Join(t.CAs, "") }

// Size limits in bytes. A system's whole trust store has about 200 KB, and some registries use a
// JSON key of several KB as the password.
const (
	certificatesMax = 64 << 10
	passwordMax     = 8 << 10
)

// certificates replaces PEM text, or the path of a file, with the certificates that it contains.
func (v *validator) certificates(at string, value *string, read func(string) ([]byte, error)) {
	text := *value
	if !strings.Contains(text, "-----BEGIN") && !strings.Contains(text, "\n") {
		var ok bool
		if text, ok = v.fileBeside(at, text, certificatesMax, read); !ok {
			return
		}
	}
	var out []byte
	count := 0
	for block, rest := pem.Decode([]byte(text)); block != nil; block, rest = pem.Decode(rest) {
		count++
		if block.Type != "CERTIFICATE" {
			v.errorf(at, "keep only the CERTIFICATE blocks, because user-data is not confidential", "contains a PEM block of type %q", abbreviate(block.Type))
			return
		}
		if _, err := x509.ParseCertificate(block.Bytes); err != nil {
			v.errorf(at, "check it with `openssl x509 -noout -text`", "certificate %d is invalid: %v", count, err)
			return
		}
		out = append(out, pem.EncodeToMemory(&pem.Block{Type: block.Type, Bytes: block.Bytes})...)
	}
	switch {
	case count == 0:
		v.errorf(at, "begin inline text with |, and convert a DER file with `openssl x509 -inform der -in FILE -out ca.pem`", "contains no PEM certificate")
	case count < strings.Count(text, "-----BEGIN"): // pem.Decode skips malformed blocks
		v.errorf(at, "copy each certificate again, from its BEGIN line to its END line", "contains a truncated or malformed PEM block")
	default:
		*value = string(out)
	}
}

// passwordFile reads a password, which unlike the cluster secret can begin with #.
func (v *validator) passwordFile(at, file string, read func(string) ([]byte, error)) Secret {
	text, ok := v.fileBeside(at, file, passwordMax, read)
	if !ok {
		return ""
	}
	text = strings.TrimRight(text, "\r\n")
	if text == "" || strings.ContainsFunc(text, unicode.IsControl) {
		v.errorf(at, "write only the password to the file; put a JSON key on one line with `jq -c`", "%q must contain exactly one line", abbreviate(file))
		return ""
	}
	return Secret(text)
}

// fileBeside reads a text file that is embedded in the cluster file.
func (v *validator) fileBeside(at, file string, limit int, read func(string) ([]byte, error)) (text string, ok bool) {
	const relative = "use a path relative to the cluster file"
	if path.IsAbs(file) {
		v.errorf(at, relative, "%q is an absolute path", abbreviate(file))
		return "", false
	}
	if read == nil {
		v.errorf(at, "run `userdata render` to embed it", "%q is relative to the original cluster file and was not embedded in this copy", abbreviate(file))
		return "", false
	}
	if v.included > maxIncluded {
		return "", false // reported at the file that exceeded the limit
	}
	data, err := read(file)
	switch {
	case errors.Is(err, input.ErrTooLarge):
		v.errorf(at, "user-data has a size limit: keep only what the servers need", "%v", err)
	case err != nil:
		v.errorf(at, relative, "cannot read the file: %v", err)
	case len(data) > limit:
		v.errorf(at, "user-data has a size limit: keep only what the servers need", "%q is %d bytes, which exceeds the limit of %d", abbreviate(file), len(data), limit)
	case v.include(at, data):
		return string(Text(data)), true
	}
	return "", false
}
