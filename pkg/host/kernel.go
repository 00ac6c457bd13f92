package host

import (
	"bytes"
	"context"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/mustermetal/muster/pkg/internal/hostos"
)

const (
	sysctlFile = "/etc/sysctl.d/90-muster.conf"
	unitSysctl = "systemd-sysctl.service"
)

// sysctl is one kernel setting.
type sysctl struct {
	key, value string
	why        string
	needed     bool // without it kubeadm or the network fails; else a note suffices
}

// sysctls returns the settings in the order in which they must be applied. uplinks are the
// interfaces on which the kernel handles router advertisements.
func sysctls(ipv6 bool, uplinks ...string) []sysctl {
	s := []sysctl{
		{"net.ipv4.ip_forward", "1", "needed to route pod traffic; checked by kubeadm preflight", true},
		{"net.ipv4.conf.all.rp_filter", "2", "replies from an Elastic IP may leave through a different interface than the request", false},
		{"net.bridge.bridge-nf-call-iptables", "1", "needed for Services to reach pods on the same bridge", false},
		{"net.bridge.bridge-nf-call-ip6tables", "1", "needed for IPv6 Services to reach pods on the same bridge", false},
		{"fs.inotify.max_user_instances", "8192", "the kubelet, containerd and pods watch files; the default of 128 is too low", false},
		{"fs.inotify.max_user_watches", "524288", "the kubelet, containerd and pods watch many files", false},
	}
	if !ipv6 {
		return s
	}
	// Enabling forwarding deletes the advertised default routes of every interface whose own
	// accept_ra is not 2. The values for "all" and "default" do not reach existing interfaces.
	for _, link := range uplinks {
		s = append(s, sysctl{linkKey(link, "accept_ra"), "2", "keeps a default route learned from router advertisements", false})
	}
	return append(s,
		sysctl{"net.ipv6.conf.all.forwarding", "1", "pods have IPv6 addresses", true},
		sysctl{"net.ipv6.conf.default.forwarding", "1", "checked by kubeadm preflight", true},
	)
}

func (h *Host) sysctls() []sysctl {
	if !slices.ContainsFunc(h.Cluster.Spec.Kubernetes.PodSubnets, isIPv6) {
		return sysctls(false)
	}
	return sysctls(true, h.advertisedLinks()...)
}

// swapSeparators converts between a sysctl key and its path. A dot in an interface name, as in
// eth0.100, is a slash in the key.
var swapSeparators = strings.NewReplacer(".", "/", "/", ".")

func linkKey(link, setting string) string {
	return "net.ipv6.conf." + swapSeparators.Replace(link) + "." + setting
}

var listedLink = regexp.MustCompile(`(?m)^-net\.ipv6\.conf\.([^.]+)\.accept_ra = 2$`)

// advertisedLinks returns the interfaces on which the kernel accepts router advertisements, or
// did until muster enabled forwarding. NetworkManager and systemd-networkd handle advertisements
// in user space and set accept_ra to 0, which must stay.
func (h *Host) advertisedLinks() (links []string) {
	var listed []string // a listed interface may not exist yet in this boot
	for _, m := range listedLink.FindAllStringSubmatch(hostos.Read(h.Root, sysctlFile), -1) {
		listed = append(listed, swapSeparators.Replace(m[1]))
	}
	candidates := slices.Clone(listed)
	for _, dir := range hostos.Glob(h.Root, "/proc/sys/net/ipv6/conf/*") {
		candidates = append(candidates, filepath.Base(dir))
	}
	slices.Sort(candidates)
	for _, link := range slices.Compact(candidates) {
		if link == "all" || link == "default" || link == "lo" || hostos.IsPodInterface(link) {
			continue
		}
		accept := h.sysctl(linkKey(link, "accept_ra"))
		if accept == "2" || accept == "1" && h.sysctl(linkKey(link, "forwarding")) == "0" || accept != "0" && slices.Contains(listed, link) {
			links = append(links, link)
		}
	}
	return links
}

// sysctlConf is the file for systemd-sysctl. The minus lets the others be set
// where one cannot be, such as in a container.
func sysctlConf(settings []sysctl) []byte {
	var b bytes.Buffer
	b.WriteString("# Written by muster.\n")
	for _, s := range settings {
		fmt.Fprintf(&b, "# %s\n-%s = %s\n", s.why, s.key, s.value)
	}
	return b.Bytes()
}

// tuneKernel writes the settings, has systemd apply those that differ, and
// checks. The agent itself sees /proc/sys read-only by its unit; where it does
// not, it writes what systemd did not.
func (h *Host) tuneKernel(ctx context.Context) error {
	settings := h.sysctls()
	if _, err := h.put(sysctlFile, sysctlConf(settings)); err != nil {
		return err
	}
	if !slices.ContainsFunc(settings, func(s sysctl) bool { return !h.isSet(s) }) {
		return nil
	}
	if err := h.Units.Restart(ctx, unitSysctl); err != nil {
		h.Log.Warn("systemd did not apply all sysctls", "unit", unitSysctl, "error", err)
	}
	for _, s := range settings {
		if h.isSet(s) {
			continue
		}
		err := os.WriteFile(h.sysctlPath(s.key), []byte(s.value), 0o644)
		if err == nil && h.isSet(s) {
			continue
		}
		if s.needed {
			return fmt.Errorf("sysctl %s is %q, expected %q (%s), and cannot be set: %w; set it manually: sysctl -w %s=%s", s.key, h.sysctl(s.key), s.value, s.why, err, s.key, s.value)
		}
		h.Log.Warn("cannot set a sysctl to the required value", "key", s.key, "value", h.sysctl(s.key), "expected", s.value, "why", s.why)
	}
	return nil
}

// isSet says whether a setting is in force. For a limit, a larger number will do.
func (h *Host) isSet(s sysctl) bool {
	have := h.sysctl(s.key)
	if strings.HasPrefix(s.key, "fs.inotify.") {
		return len(have) > len(s.value) || len(have) == len(s.value) && have >= s.value
	}
	// An absent interface needs nothing: udev applies its settings if it appears.
	return have == s.value || have == "" && strings.HasSuffix(s.key, ".accept_ra")
}

func (h *Host) sysctl(key string) string {
	data, err := os.ReadFile(h.sysctlPath(key))
	if err != nil {
		return ""
	}
	return strings.TrimSpace(string(data))
}

func (h *Host) sysctlPath(key string) string {
	return h.path(filepath.Join("/proc/sys", swapSeparators.Replace(key)))
}

func (h *Host) exists(path string) bool {
	_, err := os.Stat(h.path(path))
	return err == nil
}

// put writes a file when it differs, and makes its directory.
func (h *Host) put(path string, data []byte) (changed bool, err error) {
	at := h.path(path)
	if have, err := os.ReadFile(at); err == nil && bytes.Equal(have, data) {
		return false, nil
	}
	if err := os.MkdirAll(filepath.Dir(at), 0o755); err != nil {
		return false, fmt.Errorf("writing %s: %w", path, err)
	}
	const everybody fs.FileMode = 0o644
	if err := h.Write(at, data, everybody); err != nil {
		return false, fmt.Errorf("writing %s: %w", path, err)
	}
	return true, nil
}
