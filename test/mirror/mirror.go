// Package mirror is what a site without a way out has of the world, made from the test
// servers' image: programs as their projects publish them, and a registry.
package mirror

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"strings"

	"github.com/mustermetal/muster/images"
	"github.com/mustermetal/muster/pkg/cluster"
)

// Versions is spec.artifacts.versions for what Lay writes: the defaults.
const Versions = "{}"

// Lay writes the programs of an image's layers below dir, by their publishers' hosts and paths.
func Lay(dir string, layers []string) error {
	m := mirror{layers: layers}
	for _, a := range (cluster.Spec{Kubernetes: cluster.Kubernetes{Version: images.KubernetesVersion}}).Wanted() {
		var data []byte
		switch a.Name {
		case "runc":
			data = m.program("usr/local/sbin/runc")
		case "containerd":
			data = m.pack("usr/local/", "bin/containerd", "bin/containerd-shim-runc-v2", "bin/ctr")
		case "crictl":
			data = m.pack("usr/local/bin/", "crictl")
		case "cni-plugins":
			data = m.pack("opt/cni/bin/", "./bridge", "./loopback", "./ptp", "./host-local", "./portmap")
		default:
			data = m.program("usr/local/bin/" + a.Name)
		}
		file := strings.TrimPrefix(a.At("amd64")[0], "https://")
		m.errs = append(m.errs, Put(filepath.Join(dir, file), data, strings.ReplaceAll(a.Sums[0], "FILE", path.Base(file))))
	}
	return errors.Join(m.errs...)
}

// Put writes a file, and its checksum into the file sums beside it.
func Put(file string, data []byte, sums string) error {
	dir, name := filepath.Split(file)
	return errors.Join(os.MkdirAll(dir, 0o755), os.WriteFile(file, data, 0o644),
		os.WriteFile(dir+sums, fmt.Appendf(nil, "%x  %s\n", sha256.Sum256(data), name), 0o644))
}

type mirror struct {
	layers []string
	errs   []error
}

func (m *mirror) program(name string) []byte {
	for _, l := range m.layers {
		if data, err := os.ReadFile(filepath.Join(l, name)); err == nil {
			return data
		}
	}
	m.errs = append(m.errs, fmt.Errorf("the image holds no %s", name))
	return nil
}

// pack returns a compressed tar of the programs below from.
func (m *mirror) pack(from string, programs ...string) []byte {
	var packed bytes.Buffer
	z, _ := gzip.NewWriterLevel(&packed, gzip.BestSpeed) // the level is valid
	w := tar.NewWriter(z)
	for _, name := range programs {
		data := m.program(from + name)
		m.errs = append(m.errs, w.WriteHeader(&tar.Header{Name: name, Mode: 0o755, Size: int64(len(data))}))
		_, err := w.Write(data)
		m.errs = append(m.errs, err)
	}
	m.errs = append(m.errs, w.Close(), z.Close())
	return packed.Bytes()
}
