// Package causes looks for the local causes of failing probes: packet filters, interfaces, routes,
// MTUs and exhausted resources. It only reads, and works inside the agent's sandbox.
package causes

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/internal/probe"
	"github.com/mustermetal/muster/pkg/member"
)

// Codes of findings. Each has an entry in docs/runbook.md.
const (
	codeFilter       member.Code = "packet-filter"
	codeInterface    member.Code = "pod-interface"
	codeRoute        member.Code = "pod-route"
	codeSysctl       member.Code = "pod-sysctl"
	codeServiceRules member.Code = "service-rules"
	codeNeighbours   member.Code = "neighbour-table"
	codeAddresses    member.Code = "pod-addresses"
	codePolicyQueue  member.Code = "policy-queue"
	codeOffload      member.Code = "checksum-offload"
	codeMTU          member.Code = "mtu"
	codeForwarding   member.Code = "forwarding"
	codeConntrack    member.Code = "connection-table"
	codeDisk         member.Code = "disk-full"
	codeInodes       member.Code = "inodes"
	codePodNetwork   member.Code = "pod-network"
)

// Limits that keep an inspection short, and its result small.
const (
	maxTargets  = 8 // peers, and Services
	maxFindings = 8
	timeLimit   = 1500 * time.Millisecond
)

// rank orders findings.
type rank int

const (
	broken    rank = iota // a missing part, which also explains what is found further along the path
	certain               // stops the traffic
	possible              // may stop the traffic
	suspicion             // is also common on servers that work
)

var (
	podPaths = []member.Path{member.PathPod, member.PathDNS, member.PathClusterIP, member.PathLoadBalancer}
	allPaths = append(slices.Clip(podPaths), member.PathKubelet)
)

// Inspector inspects one server. It is safe for concurrent use.
type Inspector struct {
	spec  cluster.Spec
	node  string
	root  string        // of the file system
	limit time.Duration // for reading the packet filters

	mu       sync.Mutex
	counters map[string]sample
}

// New returns the Inspector for the node with the given name.
func New(spec cluster.Spec, node string) *Inspector {
	return &Inspector{spec: spec, node: node, root: "/", limit: timeLimit, counters: map[string]sample{}}
}

// inspection is one call of Inspect.
type inspection struct {
	*Inspector
	*network
	traffic  probe.Traffic
	findings []finding
	used     []link // the interfaces that the failing probes pass
}

type finding struct {
	member.Finding
	rank rank
}

// Inspect returns the conditions that can make this traffic fail, the most specific first. What
// cannot be read gives no finding.
func (i *Inspector) Inspect(ctx context.Context, t probe.Traffic) []member.Finding {
	i.mu.Lock()
	defer i.mu.Unlock()
	t.Peers, t.Services = t.Peers[:min(len(t.Peers), maxTargets)], t.Services[:min(len(t.Services), maxTargets)]
	s := &inspection{Inspector: i, traffic: t}
	if len(t.Pod) == 0 {
		s.podCreation()
	}
	s.kernelTables()
	if n, err := readNetwork(); err == nil {
		s.network = n
		s.interfaces()
		s.filters(ctx)
		s.trafficControl()
		s.checksums()
	}
	slices.SortStableFunc(s.findings, func(a, b finding) int { return cmp.Compare(a.rank, b.rank) })
	var list []member.Finding
	for _, f := range s.findings[:min(len(s.findings), maxFindings)] {
		f.Uncertain = f.rank >= possible
		list = append(list, f.Finding)
	}
	return list
}

// add records a finding. Findings with the same remedy have one cause, and are merged.
func (s *inspection) add(r rank, f member.Finding) {
	i := slices.IndexFunc(s.findings, func(g finding) bool { return g.Code == f.Code && g.Remedy == f.Remedy && g.Only == f.Only })
	if i < 0 {
		i, s.findings = len(s.findings), append(s.findings, finding{f, r})
		s.findings[i].Paths = nil
	}
	for _, p := range f.Paths {
		if !slices.Contains(s.findings[i].Paths, p) {
			s.findings[i].Paths = append(s.findings[i].Paths, p)
		}
	}
}

func (s *inspection) report(r rank, code member.Code, paths []member.Path, remedy, format string, args ...any) {
	s.add(r, member.Finding{Code: code, Text: fmt.Sprintf(format, args...), Remedy: remedy, Paths: paths})
}

func (i *Inspector) read(path string) string {
	text, _ := os.ReadFile(filepath.Join(i.root, path))
	return strings.TrimSpace(string(text))
}

func (i *Inspector) exists(path string) bool {
	_, err := os.Stat(filepath.Join(i.root, path))
	return !os.IsNotExist(err)
}

// sysctl returns -1 if the setting cannot be read.
func (i *Inspector) sysctl(path string) int {
	n, err := strconv.Atoi(i.read("/proc/sys/" + path))
	if err != nil {
		return -1
	}
	return n
}

func (i *Inspector) podSubnet(a netip.Addr) (netip.Prefix, bool) {
	for _, p := range i.spec.Kubernetes.PodSubnets {
		if p.Contains(a) {
			return p, true
		}
	}
	return netip.Prefix{}, false
}

// restartPodNetwork is the remedy for anything that the pod network's daemon creates when it starts.
func (i *Inspector) restartPodNetwork() string {
	switch i.spec.Network.PodNetwork {
	case cluster.PodNetworkFlannel:
		return "Restart flannel on this server: kubectl -n kube-flannel delete pod --field-selector spec.nodeName=" + i.node + "."
	case cluster.PodNetworkCalico:
		return "Restart Calico on this server: kubectl -n kube-system delete pod -l k8s-app=calico-node --field-selector spec.nodeName=" + i.node + "."
	}
	return "Restart the pod network's pod on this server."
}
