// Package hostos reads facts about a server's operating system: its distribution, its swap,
// and whether it is a container. Every function takes the root directory, and changes nothing.
package hostos

import (
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
)

// PodInterfaces are glob patterns for the network interfaces that pod networks and kube-proxy
// create.
var PodInterfaces = []string{
	"cni0", "veth*", "flannel.*", "flannel-*",
	"cali*", "tunl*", "vxlan.calico", "vxlan-v6.calico", "wireguard.cali", "wg-v6.cali",
	"cilium_*", "lxc????????????", "lxc_health", "kube-ipvs0",
}

// IsPodInterface reports whether name matches one of PodInterfaces.
func IsPodInterface(name string) bool {
	return slices.ContainsFunc(PodInterfaces, func(pattern string) bool {
		matches, _ := path.Match(pattern, name) // the patterns are valid
		return matches
	})
}

// InContainer reports whether the server is a container, which shares its kernel's swap and
// modules with a host.
func InContainer(root string) bool {
	return exists(root, "/run/systemd/container") || exists(root, "/.dockerenv") || exists(root, "/run/.containerenv")
}

// HasProgram reports whether a program is on the PATH of a systemd service.
func HasProgram(root, name string) bool {
	return slices.ContainsFunc([]string{"/usr/local/sbin", "/usr/local/bin", "/usr/sbin", "/usr/bin", "/sbin", "/bin"}, func(dir string) bool {
		return exists(root, dir+"/"+name)
	})
}

// SudoFinds reports whether sudo finds the programs in dir by name.
func SudoFinds(root, dir string) bool {
	finds := true // without secure_path, sudo keeps the user's PATH
	for _, file := range Glob(root, "/usr/etc/sudoers", "/etc/sudoers", "/etc/sudoers.d/*") {
		for line := range strings.Lines(Read(root, file)) {
			before, value, ok := strings.Cut(line, "secure_path")
			if ok && strings.TrimSpace(before) == "Defaults" {
				finds = slices.Contains(strings.Split(strings.Trim(value, "=\" \t\n"), ":"), dir)
			}
		}
	}
	return finds
}

// Read returns a file's content, or "" if it cannot be read.
func Read(root, file string) string {
	data, _ := os.ReadFile(filepath.Join(root, file))
	return string(data)
}

// Glob returns the paths that match the patterns, without the root.
func Glob(root string, patterns ...string) (paths []string) {
	for _, pattern := range patterns {
		found, _ := filepath.Glob(filepath.Join(root, pattern)) // callers pass valid patterns
		for _, p := range found {
			paths = append(paths, filepath.Join("/", strings.TrimPrefix(p, filepath.Clean(root))))
		}
	}
	return paths
}

// Variable returns the value of a variable in a file of shell assignments, such as os-release.
func Variable(text, name string) (value string) {
	for line := range strings.Lines(text) {
		if v, ok := strings.CutPrefix(strings.TrimSpace(line), name+"="); ok {
			value = strings.Trim(v, `"'`)
		}
	}
	return value
}

func exists(root, file string) bool {
	_, err := os.Stat(filepath.Join(root, file))
	return err == nil
}
