package host

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/member"
)

// destinations maps the paths in an artefact to where its files are installed.
func (h *Host) destinations(artefact string) map[string]string {
	bin := h.Prefix.Bin() + "/"
	switch artefact {
	case "kubeadm", "kubelet", "kubectl", "crictl":
		return map[string]string{artefact: bin + artefact}
	case "runc":
		return map[string]string{artefact: h.Prefix.Runc()}
	case "containerd":
		return map[string]string{
			"bin/containerd":              bin + "containerd",
			"bin/containerd-shim-runc-v2": bin + "containerd-shim-runc-v2",
			"bin/ctr":                     bin + "ctr",
		}
	}
	return nil
}

const cniPlugins = "cni-plugins"

// destination is where a file of an artefact is installed. All CNI plugins are, as
// network add-ons choose among them.
func (h *Host) destination(artefact, file string) (string, bool) {
	if artefact == cniPlugins {
		// Beside the plugins lie LICENSE and README.md.
		return layout.CNIBinDir + "/" + file, path.Base(file) == file && strings.ToLower(file) == file && path.Ext(file) == ""
	}
	dest, ok := h.destinations(artefact)[file]
	return dest, ok
}

// filesOf are the files that an artefact must have laid.
func (h *Host) filesOf(artefact string) []string {
	if artefact == cniPlugins {
		return append([]string{layout.CNIBinDir + "/loopback"}, h.podNetworkPlugins()...)
	}
	var files []string
	for _, dest := range h.destinations(artefact) {
		files = append(files, dest)
	}
	slices.Sort(files)
	return files
}

// isImages says that a pin is an archive of images.
func isImages(p cluster.Pin) bool { return strings.HasPrefix(p.Name, cluster.ImageArtifact("")) }

// installedFile remembers which artefacts were laid from the lock file, by name
// and sha256. Version 1 (docs/formats.md).
const installedFile = layout.Artifacts + "/installed.json"

type installed struct {
	Version   int               `json:"version"`
	Artefacts map[string]string `json:"artefacts"`
}

// installed reads the record; one that cannot be read costs an installation anew.
func (h *Host) installed() installed {
	var i installed
	data, err := os.ReadFile(h.path(installedFile))
	if err != nil || json.Unmarshal(data, &i) != nil || i.Version != 1 || i.Artefacts == nil {
		return installed{Version: 1, Artefacts: map[string]string{}}
	}
	return i
}

func (h *Host) remember(i installed, p cluster.Pin) error {
	i.Artefacts[p.Name] = p.For(h.Arch).SHA256
	return h.writeJSON(installedFile, i)
}

func (h *Host) writeJSON(path string, v any) error {
	data, err := json.Marshal(v)
	if err != nil {
		return err
	}
	return h.Write(h.path(path), append(data, '\n'), 0o600)
}

// The programs that the lock file pins and the image lacks are installed here, each as
// soon as it has arrived. Image archives come later, when containerd can import them.
func (h *Host) installArtefacts(ctx context.Context, report func(member.Fetching)) error {
	record := h.installed()
	var missing []cluster.Pin
	for _, p := range h.Cluster.Lock {
		if _, pulled := p.Image(); pulled || isImages(p) {
			continue
		}
		if len(h.filesOf(p.Name)) == 0 {
			return fmt.Errorf("the lock file pins %q, which this agent cannot install: render the user-data with a userdata binary from the same release as the agent", p.Name)
		}
		there, err := h.isInstalled(ctx, p, record)
		if err != nil {
			return err
		}
		if !there {
			missing = append(missing, p)
		}
	}
	if len(missing) == 0 {
		return nil
	}
	if err := h.checkUnpacked(missing); err != nil {
		return err
	}
	return h.fetchAndUse(ctx, missing, report, func(p cluster.Pin) error { return h.install(ctx, p, record) })
}

// isInstalled says whether the server has the pinned version of an artefact, from the
// lock file or from its image.
func (h *Host) isInstalled(ctx context.Context, p cluster.Pin, record installed) (bool, error) {
	for _, f := range h.filesOf(p.Name) {
		if !h.exists(f) {
			return false, nil
		}
	}
	if h.formed() {
		return true, nil
	}
	program := slices.Contains(cluster.KubernetesPrograms, p.Name)
	if program && h.exists(layout.Versions) { // of the cluster that this server is about to join
		return true, nil
	}
	if was, ok := record.Artefacts[p.Name]; ok && !program { // a former life may have been upgraded
		return was == p.For(h.Arch).SHA256, nil
	}
	files := h.destinations(p.Name)
	switch {
	case p.Name == cniPlugins:
		return true, nil // they say no version
	case len(files) == 1 && files[p.Name] != "" && p.Name != "crictl":
		return h.isFile(files[p.Name], p.For(h.Arch))
	}
	out, err := h.Run(ctx, h.Prefix.Bin()+"/"+p.Name, "--version")
	if err != nil {
		h.Log.Info("the preinstalled binary fails to run; replacing it with the pinned one", "artifact", p.Name, "error", err)
		return false, nil
	}
	if have := strings.TrimSpace(string(out)); !slices.Contains(strings.Fields(have), p.Version) {
		h.Log.Info("the preinstalled binary has a different version; replacing it with the pinned one", "artifact", p.Name, "installed", have, "pinned", p.Version)
		return false, nil
	}
	return true, nil
}

// isFile compares a program of the image with its digest.
func (h *Host) isFile(path string, want cluster.Digest) (bool, error) {
	f, err := os.Open(h.path(path))
	if err != nil {
		return false, err
	}
	defer f.Close()
	if info, err := f.Stat(); err != nil || info.Size() != want.Size {
		return false, err
	}
	hash := sha256.New()
	if _, err := io.Copy(hash, f); err != nil {
		return false, fmt.Errorf("reading %s: %w", path, err)
	}
	return hex.EncodeToString(hash.Sum(nil)) == want.SHA256, nil
}

// install installs one artefact and records that.
func (h *Host) install(ctx context.Context, p cluster.Pin, record installed) error {
	err := h.Artifacts.Install(ctx, p, func(file string) (string, bool) {
		dest, ok := h.destination(p.Name, file)
		return h.path(dest), ok
	})
	if err != nil {
		return err
	}
	for _, f := range h.filesOf(p.Name) {
		if !h.exists(f) {
			return fmt.Errorf("artifact %s (sha256 %s) does not contain %s: the lock file pins the wrong file under this name", p.Name, p.For(h.Arch).SHA256, path.Base(f))
		}
	}
	if own := "/usr/bin/" + p.Name; p.Name == "containerd" && h.exists(own) {
		h.Log.Info("the distribution's containerd remains installed but is not used", "path", own)
	}
	h.Log.Info("installed", "artifact", p.Name, "version", p.Version)
	return h.remember(record, p)
}

// unpackFactor bounds how much larger than its archive an artefact is; Go programs
// compress to a third, which leaves room for the download itself.
const unpackFactor = 4

// checkUnpacked checks that the programs fit onto the disk.
func (h *Host) checkUnpacked(pins []cluster.Pin) error {
	var need uint64
	for _, p := range pins {
		need += unpackFactor * uint64(p.For(h.Arch).Size)
	}
	free, err := h.Free(h.existingParent(h.Prefix.Bin()))
	if err != nil {
		return fmt.Errorf("checking free space on %s: %w", h.Prefix.Bin(), err)
	}
	if free < need {
		return fmt.Errorf("%s has %d MiB free, expected at least %d for the files in the lock file; free up space or use a larger disk", h.Prefix.Bin(), free>>20, need>>20)
	}
	return nil
}

// importMissing downloads the image archives of the lock file, imports each as soon as it has
// arrived, and logs which images will have to be pulled.
func (h *Host) importMissing(ctx context.Context, want []string, report func(member.Fetching)) error {
	record := h.installed()
	load := func(p cluster.Pin) error {
		if err := h.importImages(ctx, h.Artifacts, p); err != nil {
			return err
		}
		return h.remember(record, p)
	}
	var download, cached []cluster.Pin
	for _, p := range h.Cluster.Lock {
		switch {
		case !isImages(p):
		case record.Artefacts[p.Name] != p.For(h.Arch).SHA256 && !h.formed():
			download = append(download, p)
		default:
			cached = append(cached, p)
		}
	}
	if err := h.fetchAndUse(ctx, download, report, load); err != nil {
		return err
	}
	missing, err := h.missing(ctx, want)
	if err != nil {
		return err
	}
	for _, p := range cached {
		if record.Artefacts[p.Name] == p.For(h.Arch).SHA256 && len(missing) == 0 {
			continue
		}
		// The cache may have been emptied since the import, and a node does not download new archives.
		if err := load(p); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	if missing, err = h.missing(ctx, want); err != nil {
		return err
	}
	if len(missing) > 0 {
		h.Log.Info("images will be pulled from their registry; for a faster start, bake them into the OS image or add an archive to spec.artifacts.images", "missing", strings.Join(missing, " "))
	}
	return h.nameByDigest(ctx)
}

func (h *Host) importImages(ctx context.Context, from interface {
	Path(ctx context.Context, p cluster.Pin) (string, error)
}, p cluster.Pin) error {
	file, err := from.Path(ctx, p)
	if err != nil {
		return fmt.Errorf("importing %s: %w", p.Name, err)
	}
	if _, err := h.Run(ctx, h.Prefix.Bin()+"/ctr", "--address", h.path(layout.Containerd), "--namespace", "k8s.io", "images", "import", "--local", file); err != nil {
		return fmt.Errorf("importing image archive %s: %w; the archive must be created by ctr images export or docker save", p.Name, err)
	}
	h.Log.Info("imported", "images", p.Name)
	return nil
}

// missing lists the images that containerd lacks.
func (h *Host) missing(ctx context.Context, want []string) ([]string, error) {
	out, err := h.Run(ctx, h.Prefix.Bin()+"/ctr", "--address", h.path(layout.Containerd), "--namespace", "k8s.io", "images", "list", "--quiet")
	if err != nil {
		return nil, fmt.Errorf("listing containerd images: %w", err)
	}
	return missingImages(want, out), nil
}
