package kubeadm

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"slices"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/kubeadm/internal/config"
)

// bundle is how authorities travel from one control plane's agent to another,
// sealed to the receiver. docs/formats.md describes it.
type bundle struct {
	Version int               `json:"version"`
	Files   map[string]string `json:"files"` // the eight names of /etc/kubernetes/pki to PEM
	// Options are files that the API server starts with. Agents that do not know them refuse
	// the bundle, before they join with an API server that could not start.
	Options map[string]string `json:"options,omitempty"`
}

const (
	bundleVersion = 1
	// bundleLimit has room for an audit policy as large as a spec may be, beside eight files
	// of 5 KiB (P-256) or 14 KiB (RSA).
	bundleLimit = 64<<10 + cluster.SpecMax
)

// Bundle encodes the authorities, keys included. The result is a secret.
func (a Authorities) Bundle() ([]byte, error) {
	b := bundle{Version: bundleVersion, Files: map[string]string{}}
	for name, data := range a.files {
		b.Files[name] = string(data)
	}
	b.Options = a.options
	out, err := json.Marshal(b)
	if err != nil {
		return nil, fmt.Errorf("encoding the certificate authorities: %w", err)
	}
	return out, nil
}

// Unbundle decodes what Bundle made and checks that it is complete and that each
// key belongs to its certificate. Errors hold nothing of the keys.
func Unbundle(data []byte) (Authorities, error) {
	if len(data) > bundleLimit {
		return Authorities{}, fmt.Errorf("decoding the certificate authorities: size of %d bytes exceeds the limit of %d", len(data), bundleLimit)
	}
	d := json.NewDecoder(bytes.NewReader(data))
	d.DisallowUnknownFields()
	var b bundle
	if err := d.Decode(&b); err != nil {
		return Authorities{}, fmt.Errorf("decoding the certificate authorities: %w", err)
	}
	if _, err := d.Token(); err != io.EOF {
		return Authorities{}, fmt.Errorf("decoding the certificate authorities: unexpected data after the JSON document")
	}
	if b.Version != bundleVersion {
		return Authorities{}, fmt.Errorf("decoding the certificate authorities: unsupported version %d (this agent supports %d); upgrade the older of the two agents", b.Version, bundleVersion)
	}
	files := map[string][]byte{}
	for name, text := range b.Files {
		files[name] = []byte(text)
	}
	a, err := assemble(files)
	if err != nil {
		return Authorities{}, fmt.Errorf("decoding the certificate authorities: %w", err)
	}
	for name := range b.Options {
		if !slices.Contains(config.APIServerFileNames, name) {
			return Authorities{}, fmt.Errorf("decoding the certificate authorities: another control plane sent the unknown API server file %q; upgrade this agent", name)
		}
	}
	a.options = b.Options
	return a, nil
}
