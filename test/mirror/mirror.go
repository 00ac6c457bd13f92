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

	"github.com/mustermetal/muster/images"
)

// Versions is spec.artifacts.versions for what Lay writes.
const Versions = "{containerd: v2.4.2}"

// Lay writes the programs of an image's layers below dir, by their publishers' hosts and paths.
func Lay(dir string, layers []string) error {
	m := mirror{dir: dir, layers: layers}
	for _, n := range []string{"kubeadm", "kubelet", "kubectl"} {
		m.put("dl.k8s.io/release/"+images.KubernetesVersion+"/bin/linux/amd64/"+n, m.program("usr/local/bin/"+n), n+".sha256")
	}
	m.put("github.com/opencontainers/runc/releases/download/v1.4.3/runc.amd64", m.program("usr/sbin/runc"), "runc.sha256sum")
	m.pack("containerd/containerd/releases/download/v2.4.2/containerd-2.4.2-linux-amd64.tar.gz", ".sha256sum", "usr/local/", "bin/containerd", "bin/containerd-shim-runc-v2", "bin/ctr")
	m.pack("kubernetes-sigs/cri-tools/releases/download/v1.36.0/crictl-v1.36.0-linux-amd64.tar.gz", ".sha256", "usr/local/bin/", "crictl")
	m.pack("containernetworking/plugins/releases/download/v1.9.1/cni-plugins-linux-amd64-v1.9.1.tgz", ".sha256", "opt/cni/bin/", "./bridge", "./loopback", "./ptp", "./host-local", "./portmap")
	return errors.Join(m.errs...)
}

// Put writes a file, and its checksum into the file sums beside it.
func Put(file string, data []byte, sums string) error {
	dir, name := filepath.Split(file)
	return errors.Join(os.MkdirAll(dir, 0o755), os.WriteFile(file, data, 0o644),
		os.WriteFile(dir+sums, fmt.Appendf(nil, "%x  %s\n", sha256.Sum256(data), name), 0o644))
}

type mirror struct {
	dir    string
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

func (m *mirror) put(file string, data []byte, sums string) {
	m.errs = append(m.errs, Put(filepath.Join(m.dir, file), data, sums))
}

// pack makes a release on GitHub of the programs below from.
func (m *mirror) pack(file, suffix, from string, programs ...string) {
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
	m.put("github.com/"+file, packed.Bytes(), path.Base(file)+suffix)
}
