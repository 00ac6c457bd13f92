package causes

import (
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/mustermetal/muster/pkg/internal/enforcer"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/member"
)

const (
	flannelSettings = "/run/flannel/subnet.env"
	leases          = "/var/lib/cni/networks" // host-local keeps a file for each address in use
)

// sample is the last reading of a counter.
type sample struct {
	value      uint64
	read, rose time.Time
}

// rising reports whether a counter has risen recently. Counters are read only while probes fail, so
// the difference from an old reading says nothing about the present.
func (i *Inspector) rising(name string, value uint64) bool {
	const recently = 30 * time.Second
	last, now := i.counters[name], time.Now()
	if value > last.value && now.Sub(last.read) < recently {
		last.rose = now
	}
	i.counters[name] = sample{value, now, last.rose}
	return now.Sub(last.rose) < recently
}

// column sums a column of a file in /proc/net/stat, which has a row for each CPU.
func column(text, name string) (sum uint64) {
	header, rows, _ := strings.Cut(text, "\n")
	at := slices.Index(strings.Fields(header), name)
	for row := range strings.Lines(rows) {
		if values := strings.Fields(row); at >= 0 && at < len(values) {
			n, _ := strconv.ParseUint(values[at], 16, 64)
			sum += n
		}
	}
	return sum
}

func (s *inspection) kernelTables() {
	if s.traffic.QueueStalled {
		s.report(broken, codePolicyQueue, podPaths, "Restart the enforcer on this server: crictl stop $(crictl ps -q --name kube-network-policies).",
			"kube-network-policies has stopped reading netfilter queue %d, in which new connections are waiting", enforcer.Queue)
	}
	count, limit := s.sysctl("net/netfilter/nf_conntrack_count"), s.sysctl("net/netfilter/nf_conntrack_max")
	if limit > 0 && count >= limit-limit/50 {
		s.report(certain, codeConntrack, allPaths, fmt.Sprintf("Run sysctl -w net.netfilter.nf_conntrack_max=%d, or find the source of the connections.", max(2*limit, 131072)),
			"the conntrack table is full (%d of %d entries)", count, limit)
	}
	for _, t := range [][2]string{{"arp_cache", "ipv4"}, {"ndisc_cache", "ipv6"}} {
		if setting := "net/" + t[1] + "/neigh/default/gc_thresh3"; s.rising(t[0], column(s.read("/proc/thread-self/net/stat/"+t[0]), "table_fulls")) {
			s.report(certain, codeNeighbours, allPaths, setSysctl(setting, max(4*s.sysctl(setting), 8192)), "the %s neighbour table is overflowing", strings.Replace(t[1], "ip", "IP", 1))
		}
	}
}

// checksumErrors returns how many UDP packets, which include the tunnel's, had a wrong checksum.
func (i *Inspector) checksumErrors() (sum uint64) {
	at := -1
	for line := range strings.Lines(i.read("/proc/thread-self/net/snmp") + "\n" + i.read("/proc/thread-self/net/snmp6")) {
		var n uint64
		switch f := strings.Fields(line); {
		case len(f) == 2 && f[0] == "Udp6InCsumErrors":
			n, _ = strconv.ParseUint(f[1], 10, 64)
		case len(f) == 0 || f[0] != "Udp:":
		case at < 0:
			at = slices.Index(f, "InCsumErrors")
		case at < len(f):
			n, _ = strconv.ParseUint(f[at], 10, 64)
		}
		sum += n
	}
	return sum
}

func (s *inspection) checksums() {
	corrupt := s.rising("checksums", s.checksumErrors())
	for _, l := range s.used {
		if l.kind != "vxlan" {
			continue
		}
		command := "ethtool -K " + l.Name + " tx-checksum-ip-generic off"
		if corrupt {
			s.report(possible, codeOffload, s.tunnelPaths(), "On the sending server, run "+command+". If that helps, update the network driver.", "UDP packets are arriving with wrong checksums, which suggests faulty checksum offload")
		}
		// The kernel leaves the checksums of UDP probes to the device. SYN probes carry their own.
		if offloadsChecksums(l) {
			s.add(suspicion, member.Finding{
				Code: codeOffload, Paths: []member.Path{member.PathPod, member.PathDNS}, Only: member.OnlyUDP,
				Text:   "checksum offload is enabled on " + l.Name + ", and some network drivers corrupt tunnelled packets",
				Remedy: "Run " + command + ". If that helps, update the network driver.",
			})
		}
	}
}

func (i *Inspector) flannelSetting(key string) string {
	for line := range strings.Lines(i.read(flannelSettings)) {
		if value, ok := strings.CutPrefix(line, key+"="); ok {
			return strings.TrimSpace(value)
		}
	}
	return ""
}

// podCreation looks for reasons why no pod can start.
func (s *inspection) podCreation() {
	seen := map[unix.Fsid]bool{}
	for _, dir := range []string{"/run", "/var/lib/cni", layout.KubeletData, "/var/lib/containerd", "/var/log"} {
		var fs unix.Statfs_t
		if unix.Statfs(filepath.Join(s.root, dir), &fs) != nil || fs.Fsid != (unix.Fsid{}) && seen[fs.Fsid] {
			continue
		}
		seen[fs.Fsid] = true
		if fs.Blocks > 0 && fs.Bavail*uint64(fs.Bsize) < 1<<20 {
			s.report(broken, codeDisk, podPaths, "Find large files with du -xh "+dir+", and delete those that are not needed.", "the file system of %s is full", dir)
		} else if fs.Files > 0 && fs.Ffree < 16 {
			s.report(broken, codeInodes, podPaths, "Find unneeded files with du --inodes -x "+dir+", and delete them.", "the file system of %s has no free inodes", dir)
		}
	}
	if s.spec.Network.TunnelPort() == 0 {
		return
	}
	plugins := []string{"calico", "calico-ipam", "portmap", "loopback"}
	if s.flannel() {
		plugins = []string{"flannel", "bridge", "host-local", "portmap", "loopback"}
		if !s.exists(flannelSettings) {
			s.report(broken, codePodNetwork, podPaths, s.restartPodNetwork(), "%s is missing, so pods cannot start", flannelSettings)
		}
		s.podAddresses()
	}
	for _, name := range plugins {
		remedy := "Copy the file from another server."
		if name == "flannel" || strings.HasPrefix(name, "calico") {
			remedy = s.restartPodNetwork()
		}
		if path := layout.CNIBinDir + "/" + name; !s.exists(path) {
			s.report(broken, codePodNetwork, podPaths, remedy, "the CNI plugin %s is missing, so pods cannot start", path)
		}
	}
	if files, _ := filepath.Glob(filepath.Join(s.root, layout.CNIConfDir, "*.conf*")); len(files) == 0 {
		s.report(broken, codePodNetwork, podPaths, s.restartPodNetwork(), "%s has no CNI configuration, so pods cannot start", layout.CNIConfDir)
	}
}

func (s *inspection) podAddresses() {
	subnet, err := netip.ParsePrefix(s.flannelSetting("FLANNEL_SUBNET"))
	if err != nil || subnet.Bits() < 16 || !subnet.Addr().Is4() {
		return
	}
	networks, _ := os.ReadDir(filepath.Join(s.root, leases))
	for _, network := range networks {
		files, _ := os.ReadDir(filepath.Join(s.root, leases, network.Name()))
		used := 0
		for _, f := range files {
			if a, err := netip.ParseAddr(f.Name()); err == nil && subnet.Contains(a) {
				used++
			}
		}
		// The network, gateway and broadcast addresses are not assigned.
		if usable := 1<<(32-subnet.Bits()) - 3; used >= usable {
			s.report(broken, codeAddresses, podPaths, fmt.Sprintf("Each file in %s/%s holds a pod sandbox ID. Delete the files whose ID is not in crictl pods -q, or move pods to other servers.", leases, quoted(network.Name())),
				"all %d pod addresses in %s are allocated, so pods cannot start", usable, subnet.Masked())
		}
	}
}
