// Package probehost reads the conditions on a server that decide when and how patiently it probes.
package probehost

import (
	"fmt"
	"net/netip"
	"os"
	"strings"

	"github.com/google/nftables"

	"github.com/mustermetal/muster/pkg/cluster"
)

// Pressure returns the percentage of the last ten seconds in which a task waited for a CPU, or 0 if the
// kernel does not record it.
func Pressure() float64 {
	data, _ := os.ReadFile("/proc/pressure/cpu")
	return parsePressure(string(data))
}

func parsePressure(text string) (percent float64) {
	if _, err := fmt.Sscanf(text, "some avg10=%f", &percent); err != nil {
		return 0
	}
	return percent
}

// Unproxied returns a function that reports whether kube-proxy is known to have no rules for the family of
// an address. It returns nil for a cluster in which something else implements Services.
func Unproxied(k cluster.Kubernetes) func(netip.Addr) bool {
	if k.KubeProxyMode() == "" {
		return nil
	}
	// It looks for every mode, because an operator can change the mode in kube-proxy's ConfigMap.
	return func(a netip.Addr) bool {
		family, legacy := nftables.TableFamilyIPv4, "/proc/net/ip_tables_names"
		if a.Is6() {
			family, legacy = nftables.TableFamilyIPv6, "/proc/net/ip6_tables_names"
		}
		// This chain has a few rules, however many Services there are. A missing table has none.
		var conn nftables.Conn
		if rules, err := conn.GetRules(&nftables.Table{Name: "kube-proxy", Family: family}, &nftables.Chain{Name: "services"}); err != nil || len(rules) > 0 {
			return false
		}
		// The iptables and ipvs modes add rules to this chain, which is also short.
		if rules, err := conn.GetRules(&nftables.Table{Name: "nat", Family: family}, &nftables.Chain{Name: "KUBE-POSTROUTING"}); err != nil || len(rules) > 0 {
			return false
		}
		tables, _ := os.ReadFile(legacy) // absent without legacy iptables, whose rules netlink does not show
		return !strings.Contains(string(tables), "nat")
	}
}
