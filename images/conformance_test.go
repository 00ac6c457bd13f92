package images

import (
	"archive/tar"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/mustermetal/muster/images/oci"
)

// The suite must be that of the servers' Kubernetes, and shares compiled packages with it.
func TestSuitePinsTheServersVersions(t *testing.T) {
	read := func(dir, name string) string {
		data, err := os.ReadFile(filepath.Join("components", dir, name))
		if err != nil {
			t.Fatal(err)
		}
		return string(data)
	}
	pins, suite := regexp.MustCompile(`(?m)^\t\S+(?: => \S+)? v\S+`), map[string]bool{}
	for _, pin := range pins.FindAllString(read(suitePrograms.dir, "go.mod"), -1) {
		suite[pin] = true
	}
	for _, pin := range pins.FindAllString(read(sharedModule, "go.mod"), -1) {
		if !suite[pin] {
			t.Errorf("images/components/conformance/go.mod lacks %q; its first lines say how to update it", strings.TrimSpace(pin))
		}
	}
	for _, pkg := range suitePrograms.programs {
		if !strings.Contains(read(suitePrograms.dir, "tools.go"), fmt.Sprintf("_ %q\n", pkg)) {
			t.Errorf("tools.go does not import %s", pkg)
		}
	}
}

func TestStandIns(t *testing.T) {
	in, r := t.TempDir(), oci.Registry{Dir: t.TempDir()}
	if err := stageFile(in, oci.File{Path: "debian/usr/bin/wget", Mode: 0o755}); err != nil {
		t.Fatal(err)
	}
	debian := filepath.Join(in, "debian")
	files := standInLayers(filepath.Join(in, "bin"), debian, filepath.Join(in, "source"), []string{"awk", "nc", "sh", "wget"})
	for _, layer := range files {
		for _, f := range layer {
			if name, ok := strings.CutPrefix(f.Source, in); ok {
				if err := stageFile(in, oci.File{Path: name, Mode: 0o644}); err != nil {
					t.Fatal(err)
				}
			}
		}
	}
	if err := writeStandIns(r, "amd64", debian, files); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct{ image, path, want string }{
		{"busybox:1.37.0-1", "bin/sh", "-> busybox"},
		{"busybox:1.37.0-1", "bin/wget", "-> busybox"},
		{"busybox:1.37.0-1", "tmp/", "1777"},
		{"agnhost:2.63.0", "bin/awk", "-> busybox"},
		{"agnhost:2.63.0", "bin/nc", "-> nc.openbsd"},
		{"agnhost:2.63.0", "bin/wget", ""},
		{"kitten:1.8", "etc/os-release", "644"},
		{"nonewprivs:1.4", "usr/local/bin/nnp", "6755"},
	} {
		if got := imageFiles(t, r, c.image)[c.path]; got != c.want {
			t.Errorf("%s in %s is %q, want %q", c.path, c.image, got, c.want)
		}
	}
	for _, s := range standInList {
		if len(imageFiles(t, r, s.name)) == 0 {
			t.Errorf("%s is empty", s.name)
		}
	}
}

// imageFiles maps the paths in a stand-in to their modes or link targets.
func imageFiles(t *testing.T, r oci.Registry, image string) map[string]string {
	t.Helper()
	var manifest struct{ Layers []struct{ Digest string } }
	data, err := os.ReadFile(filepath.Join(r.Dir, "tags/e2e-test-images", image))
	if err := errors.Join(err, json.Unmarshal(data, &manifest)); err != nil {
		t.Fatal(err)
	}
	files := map[string]string{}
	for _, layer := range manifest.Layers {
		f, err := os.Open(filepath.Join(r.Dir, "blobs", strings.Replace(layer.Digest, ":", "/", 1)))
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		for archive := tar.NewReader(f); ; {
			h, err := archive.Next()
			if errors.Is(err, io.EOF) {
				break
			} else if err != nil {
				t.Fatalf("%s: %v", image, err)
			}
			files[h.Name] = fmt.Sprintf("%o", h.Mode)
			if h.Linkname != "" {
				files[h.Name] = "-> " + h.Linkname
			}
		}
	}
	return files
}
