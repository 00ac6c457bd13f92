// Package seed generates the parts of a cloud-init NoCloud seed, for a disk or a web server.
package seed

import (
	"cmp"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/userdata"
)

// Label is the volume label by which cloud-init finds a seed disk.
const Label = "CIDATA"

// Seed is the NoCloud seed of one server, or the one that all servers share.
type Seed struct {
	Server     string // hostname; empty in the shared seed
	InstanceID string
	UserData   []byte
	Network    []byte       // network-config; nil if the image's default applies
	Addresses  []netip.Addr // the server's addresses, if known
}

// New returns the seed for a hostname, or the shared seed for "". dns are the name servers for a
// static network configuration.
func New(c cluster.Cluster, hostname string, userData []byte, dns []netip.Addr) Seed {
	// cloud-init runs once per instance ID, so the ID differs between clusters.
	s := Seed{Server: hostname, InstanceID: fmt.Sprintf("%s-%.8s", cmp.Or(hostname, c.Metadata.Name), c.Spec.ID), UserData: userData}
	for _, entry := range c.Spec.Static {
		if hostname == "" || !strings.EqualFold(entry.Hostname, hostname) {
			continue
		}
		s.Network = network(entry, dns)
		for _, a := range entry.Addresses {
			s.Addresses = append(s.Addresses, a.Address.Addr())
		}
		if a, err := netip.ParseAddr(entry.Match.Address); err == nil {
			s.Addresses = append(s.Addresses, a)
		}
	}
	return s
}

// Files returns the seed's documents by name.
func (s Seed) Files() map[string][]byte {
	meta := fmt.Appendf(nil, "instance-id: %q\n", s.InstanceID)
	if s.Server != "" {
		meta = fmt.Appendf(meta, "local-hostname: %q\n", s.Server)
	}
	files := map[string][]byte{"meta-data": meta, "user-data": s.UserData, "vendor-data": nil}
	if s.Network != nil {
		files["network-config"] = s.Network
	}
	return files
}

// network returns a version 2 network configuration. It returns nil if the configuration would
// be a guess: without a MAC address the interface is unknown, without a gateway the server would
// lose the default route that DHCP provides, and two addresses of one family may be on different
// interfaces.
func network(server cluster.StaticServer, dns []netip.Addr) []byte {
	mac, err := net.ParseMAC(server.Match.MAC)
	var addresses []netip.Prefix
	var routes []string
	for _, a := range server.Addresses {
		is4 := a.Address.Addr().Is4()
		if !a.Gateway.IsValid() || slices.ContainsFunc(addresses, func(p netip.Prefix) bool { return p.Addr().Is4() == is4 }) {
			return nil
		}
		to, onLink := "::/0", ""
		if is4 {
			to = "0.0.0.0/0"
		}
		if !a.Address.Contains(a.Gateway) && (is4 || !a.Gateway.IsLinkLocalUnicast()) {
			onLink = ", on-link: true"
		}
		addresses = append(addresses, a.Address)
		routes = append(routes, fmt.Sprintf("{to: %q, via: %q%s}", to, a.Gateway, onLink))
	}
	if err != nil || len(addresses) == 0 {
		return nil
	}
	out := fmt.Appendf(nil, "version: 2\nethernets:\n  uplink:\n    match: {macaddress: %q}\n    addresses: %s\n    routes: [%s]\n", mac, list(addresses), strings.Join(routes, ", "))
	if len(dns) > 0 {
		out = fmt.Appendf(out, "    nameservers: {addresses: %s}\n", list(dns))
	}
	return out
}

func list[T fmt.Stringer](values []T) string {
	var quoted []string
	for _, v := range values {
		quoted = append(quoted, fmt.Sprintf("%q", v))
	}
	return "[" + strings.Join(quoted, ", ") + "]"
}

// Argument returns the kernel argument or SMBIOS serial number that points cloud-init at a seed.
// Without dsmode=net, cloud-init 22.4 downloads the seed but never writes its files. The older
// spelling, ds=nocloud-net, is deprecated since 24.1.
func Argument(url string) string { return "ds=nocloud;s=" + url + ";dsmode=net" }

// KeepInstance makes cloud-init reuse its cached seed on later boots. By default it reads the seed
// again, and if the seed is gone it treats the server as a new instance: it replaces the SSH host
// keys and the network configuration.
var KeepInstance = userdata.File{Path: "/etc/cloud/cloud.cfg.d/90-muster-seed.cfg", Mode: 0o644, Content: "manual_cache_clean: true\n"}

// AgentFile is the name of the agent on a seed disk.
func AgentFile(arch string) string { return "bootstrap_linux_" + arch }

// copyAgent installs the agent at $1, where muster-fetch verifies it. It does not use
// /usr/lib/muster, which may be read-only or belong to a package. If the copy fails, muster-fetch
// downloads the agent.
const copyAgent = `case $(uname -m) in aarch64) arch=arm64 ;; *) arch=amd64 ;; esac
dir=$(mktemp -d) && mkdir -p "$2" || exit
for disk in $(blkid -c /dev/null -t LABEL=` + Label + ` -o device); do
  mount -t iso9660 -o ro "$disk" "$dir" || continue
  cp "$dir/bootstrap_linux_$arch" "$1.new" && chmod 0755 "$1.new" && sync "$1.new" && mv -f "$1.new" "$1" && copied=yes
  umount "$dir"
done
rm -f "$1.new"
rmdir "$dir"
[ "${copied-}" ] || echo "muster: cannot copy the agent from the ` + Label + ` disk; muster-fetch will try to download it" >&2
`

// CopyAgent returns the cloud-config that copies the agent from a seed disk.
func CopyAgent(p layout.Prefix) userdata.CloudConfigFile {
	config := fmt.Appendf(nil, "#cloud-config\nruncmd: [[sh, -c, %q, sh, %s, %s]]\n", copyAgent, p.Agent(), p.Bin())
	return userdata.CloudConfigFile{Name: "the command that copies the agent", Data: config}
}
