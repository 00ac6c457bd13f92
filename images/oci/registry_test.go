package oci

import (
	"encoding/json"
	"errors"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"testing"
)

func TestRegistryServesWhatWasAdded(t *testing.T) {
	root, r := t.TempDir(), Registry{Dir: filepath.Join(t.TempDir(), "registry")}
	err := errors.Join(os.WriteFile(filepath.Join(root, "program"), []byte("ELF"), 0o755), os.Symlink("program", filepath.Join(root, "link")),
		os.WriteFile(filepath.Join(r.Dir, "../outside:1"), nil, 0o644))
	if err != nil {
		t.Fatal(err)
	}
	layer, err := r.AddLayer(root)
	if err != nil {
		t.Fatal(err)
	}
	names := []string{"tests/a:1", "tests/a:2"}
	for _, name := range names {
		if err := r.Add(Layered{Name: name, Arch: "amd64", Cmd: []string{"/program"}, Layers: []Layer{layer}}); err != nil {
			t.Fatal(err)
		}
	}
	if got, err := r.Names(); err != nil || !slices.Equal(got, names) {
		t.Errorf("Names() = %v, %v", got, err)
	}
	get := func(path string) *httptest.ResponseRecorder {
		w := httptest.NewRecorder()
		r.ServeHTTP(w, httptest.NewRequest(http.MethodGet, path, nil))
		return w
	}

	byTag := get("/v2/tests/a/manifests/1")
	byDigest := get("/v2/tests/a/manifests/" + byTag.Header().Get("Docker-Content-Digest"))
	var manifest struct {
		Config descriptor
		Layers []descriptor
	}
	if err := json.Unmarshal(byDigest.Body.Bytes(), &manifest); err != nil || byTag.Body.String() != byDigest.Body.String() {
		t.Fatalf("by tag: %s\nby digest: %s\n%v", byTag.Body, byDigest.Body, err)
	}
	for _, d := range append(manifest.Layers, manifest.Config) {
		if body := get("/v2/tests/a/blobs/" + d.Digest).Body.Bytes(); digest(body) != d.Digest || len(body) != d.Size {
			t.Errorf("the blob does not match %+v", d)
		}
	}
	if files, _ := unpack(t, get("/v2/tests/a/blobs/"+manifest.Layers[0].Digest).Body.Bytes()); files["program"] != "ELF" || files["link"] != "-> program" {
		t.Errorf("the layer has %v", files)
	}
	if get("/v2/tests/a/manifests/2").Body.String() == byTag.Body.String() {
		t.Error("two tags share an image ID")
	}
	for _, path := range []string{"/", "/v2/tests/a/manifests/3", "/v2/tests/a/blobs/sha256:00", "/v2/../../outside/manifests/1"} {
		if code := get(path).Code; code != http.StatusNotFound {
			t.Errorf("GET %s: %d, want 404", path, code)
		}
	}
}
