package host

import (
	"encoding/base64"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"path"
	"slices"
	"strings"

	"github.com/mustermetal/muster/pkg/cluster"
)

const (
	// hostsHeader identifies the hosts.toml files that muster owns. It must not change.
	hostsHeader = "# Written by muster from spec.registries.\n"
	hostsFile   = "hosts.toml"
	// userHostsFile keeps a user's own hosts.toml while spec.registries has an entry for its registry.
	userHostsFile = "hosts.toml.before-muster"
	// registryCAFile does not end in .crt, because containerd loads those even without a hosts.toml.
	registryCAFile = "muster-ca.pem"
)

// registryDir is the name that containerd looks for first: HOST_PORT_ takes precedence over HOST:PORT.
func registryDir(name string) string {
	if i := strings.LastIndex(name, ":"); i > 0 {
		name = name[:i] + "_" + name[i+1:] + "_"
	}
	return path.Join(registries, name)
}

// hostsTOML configures one registry. It does not use encodeTOML, which would sort the mirrors.
func hostsTOML(r cluster.Registry, all []cluster.Registry) string {
	var b strings.Builder
	b.WriteString(hostsHeader)
	if r.PlainHTTP {
		fmt.Fprintf(&b, "server = %s\n", encodeString("http://"+r.Name))
	}
	b.WriteString(hostAccess(r, true))
	for _, mirror := range r.Mirrors {
		u, err := url.Parse(mirror)
		if err != nil {
			continue // validated with the cluster file
		}
		fmt.Fprintf(&b, "\n[host.%s]\ncapabilities = [\"pull\", \"resolve\"]\n", encodeString(u.String()))
		if strings.Contains(u.Path+"/", "/v2/") {
			b.WriteString("override_path = true\n")
		}
		if i := slices.IndexFunc(all, func(e cluster.Registry) bool { return e.Name == u.Host }); i >= 0 {
			b.WriteString(hostAccess(all[i], u.Scheme == "https"))
		}
	}
	return b.String()
}

// hostAccess returns the keys for a host's CA and credentials.
//
// hosts.toml has no key for credentials, and registry.configs in config.toml is deprecated, ignored
// by ctr, and disables the transfer service. containerd sends a host's headers both to the registry
// and to its token service, so a header works for Basic and for Bearer authentication.
func hostAccess(r cluster.Registry, useTLS bool) (keys string) {
	if r.CA != "" && useTLS {
		keys += "ca = " + encodeString(path.Join(registryDir(r.Name), registryCAFile)) + "\n"
	}
	if r.Username != "" {
		keys += `header = {Authorization = "Basic ` + base64.StdEncoding.EncodeToString([]byte(r.Username+":"+r.Password.Reveal())) + "\"}\n"
	}
	return keys
}

// writeRegistries makes /etc/containerd/certs.d match spec.registries. containerd reads the
// directory for each pull, so it needs no restart.
func (h *Host) writeRegistries() error {
	all := h.Cluster.Spec.Registries
	wanted := map[string]bool{}
	for _, r := range all {
		dir := registryDir(r.Name)
		wanted[dir] = true
		hosts := path.Join(dir, hostsFile)
		if h.exists(hosts) && !h.ownsHostsFile(dir) {
			if err := os.Rename(h.path(hosts), h.path(path.Join(dir, userHostsFile))); err != nil {
				return fmt.Errorf("keeping a copy of %s: %w", hosts, err)
			}
			h.Log.Warn("spec.registries replaces an existing hosts.toml; the original file will be restored when the registry is removed from spec.registries", "file", hosts, "copy", userHostsFile)
		}
		// hosts.toml comes first, because it marks the directory for removeRegistry.
		if err := h.syncFile(configFile{hosts, hostsTOML(r, all), 0o600}); err != nil {
			return err
		}
		if err := h.syncFile(configFile{path.Join(dir, registryCAFile), r.CA, 0o644}); err != nil {
			return err
		}
	}
	entries, err := os.ReadDir(h.path(registries))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("listing %s: %w", registries, err)
	}
	for _, e := range entries {
		// A symbolic link is a user's alias for another directory.
		if dir := path.Join(registries, e.Name()); e.IsDir() && !wanted[dir] && h.ownsHostsFile(dir) {
			if err := h.removeRegistry(dir); err != nil {
				return fmt.Errorf("removing muster's files from %s: %w", dir, err)
			}
		}
	}
	return nil
}

// RegistryFiles lists the hosts.toml files that muster has written under root. They may contain passwords.
func RegistryFiles(root string) (files []string) {
	h := Host{Root: root}
	entries, _ := os.ReadDir(h.path(registries)) // RemoveRegistryFiles reports the error
	for _, e := range entries {
		if dir := path.Join(registries, e.Name()); e.IsDir() && h.ownsHostsFile(dir) {
			files = append(files, path.Join(dir, hostsFile))
		}
	}
	return files
}

// RemoveRegistryFiles undoes spec.registries under root, and restores the user's own files.
func RemoveRegistryFiles(root string) error { return (&Host{Root: root}).writeRegistries() }

func (h *Host) ownsHostsFile(dir string) bool {
	data, _ := os.ReadFile(h.path(path.Join(dir, hostsFile))) // an unreadable file is not ours
	return strings.HasPrefix(string(data), hostsHeader)
}

func (h *Host) removeRegistry(dir string) error {
	if err := h.syncFile(configFile{path: path.Join(dir, registryCAFile)}); err != nil {
		return err
	}
	hosts := h.path(path.Join(dir, hostsFile))
	if err := os.Rename(h.path(path.Join(dir, userHostsFile)), hosts); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := os.Remove(hosts); err != nil {
		return err
	}
	// An empty directory would hide _default. This error also matches ENOTEMPTY.
	if err := os.Remove(h.path(dir)); !errors.Is(err, fs.ErrExist) {
		return err
	}
	return nil
}
