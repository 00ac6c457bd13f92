package oci

import (
	"archive/tar"
	"bufio"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"time"
)

const manifestType = "application/vnd.oci.image.manifest.v1+json"

// Registry is a directory of images that share layers. As an http.Handler, it serves the
// pull endpoints of the OCI Distribution Specification v1.1.
type Registry struct{ Dir string }

// Layer is a layer in a Registry.
type Layer struct{ descriptor descriptor }

// Layered is an image made of layers that are in a Registry.
type Layered struct {
	Name            string // repository and tag, without the registry: e2e-test-images/busybox:1.37.0-1
	Arch            string // as Go names it
	Entrypoint, Cmd []string
	Layers          []Layer // lowest first
}

// AddLayer stores a directory tree as a layer, with its owners, modes and symbolic links.
func (r Registry) AddLayer(root string) (Layer, error) {
	if err := os.MkdirAll(filepath.Join(r.Dir, "blobs/sha256"), 0o755); err != nil {
		return Layer{}, err
	}
	f, err := os.CreateTemp(r.Dir, "layer")
	if err != nil {
		return Layer{}, err
	}
	sum := sha256.New()
	buffer := bufio.NewWriter(io.MultiWriter(f, sum))
	archive := tar.NewWriter(buffer)
	err = errors.Join(archive.AddFS(os.DirFS(root)), archive.Close(), buffer.Flush())
	size, seekErr := f.Seek(0, io.SeekCurrent)
	if err := errors.Join(err, seekErr, f.Chmod(0o644), f.Close()); err != nil {
		return Layer{}, errors.Join(fmt.Errorf("archiving %s: %w", root, err), os.Remove(f.Name()))
	}
	d := descriptor{MediaType: "application/vnd.oci.image.layer.v1.tar", Digest: fmt.Sprintf("sha256:%x", sum.Sum(nil)), Size: int(size)}
	return Layer{d}, os.Rename(f.Name(), filepath.Join(r.Dir, blobPath(d.Digest)))
}

// Add stores an image under its tag.
func (r Registry) Add(image Layered) error {
	var layers []descriptor
	var digests []string
	for _, l := range image.Layers {
		layers, digests = append(layers, l.descriptor), append(digests, l.descriptor.Digest)
	}
	config, err := json.Marshal(map[string]any{
		"architecture": image.Arch, "os": "linux",
		"config": map[string]any{
			"Env": []string{pathVariable}, "Entrypoint": image.Entrypoint, "Cmd": image.Cmd, "WorkingDir": "/",
			// Images with equal content would share an ID, and a pod's status could name the wrong one.
			"Labels": map[string]string{"org.opencontainers.image.title": image.Name},
		},
		"rootfs": map[string]any{"type": "layers", "diff_ids": digests},
	})
	if err != nil {
		return err
	}
	manifest, err := json.Marshal(map[string]any{
		"schemaVersion": 2, "mediaType": manifestType,
		"config": describe("application/vnd.oci.image.config.v1+json", config), "layers": layers,
	})
	if err != nil {
		return err
	}
	for name, content := range map[string][]byte{blob(config): config, blob(manifest): manifest, "tags/" + image.Name: manifest} {
		path := filepath.Join(r.Dir, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			return err
		}
		if err := os.WriteFile(path, content, 0o644); err != nil {
			return err
		}
	}
	return nil
}

// Names lists the images, sorted.
func (r Registry) Names() (names []string, err error) {
	err = fs.WalkDir(os.DirFS(filepath.Join(r.Dir, "tags")), ".", func(name string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() {
			names = append(names, name)
		}
		return err
	})
	return names, err
}

func blobPath(digest string) string { return "blobs/" + strings.Replace(digest, ":", "/", 1) }

var pullPath = regexp.MustCompile(`^/v2/(.+)/(manifests|blobs)/([^/]+)$`)

func (r Registry) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	if req.URL.Path == "/v2/" {
		return
	}
	m := pullPath.FindStringSubmatch(req.URL.Path)
	if m == nil {
		http.NotFound(w, req)
		return
	}
	repository, kind, reference := m[1], m[2], m[3]
	name := "tags/" + repository + ":" + reference
	if strings.HasPrefix(reference, "sha256:") {
		name = blobPath(reference)
	}
	f, err := os.OpenInRoot(r.Dir, name)
	if err != nil {
		http.NotFound(w, req)
		return
	}
	defer f.Close()
	w.Header().Set("Content-Type", "application/octet-stream")
	if kind == "manifests" {
		manifest, err := io.ReadAll(f)
		if err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
			return
		}
		w.Header().Set("Content-Type", manifestType)
		w.Header().Set("Docker-Content-Digest", digest(manifest))
	}
	http.ServeContent(w, req, "", time.Time{}, f)
}
