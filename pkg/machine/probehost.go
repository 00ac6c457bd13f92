package machine

import (
	"fmt"
	"net/netip"
	"os"

	"github.com/google/nftables"

	"github.com/mustermetal/muster/pkg/cluster"
)

// cpuPressure returns the percentage of the last ten seconds in which a task waited for a CPU.
func cpuPressure() float64 { return readPressure("/proc/pressure/cpu") }

// readPressure returns 0 if the kernel does not record pressure.
func readPressure(file string) (percent float64) {
	data, err := os.ReadFile(file)
	if err == nil {
		_, err = fmt.Sscanf(string(data), "some avg10=%f", &percent)
	}
	if err != nil {
		return 0
	}
	return percent
}

// unproxied returns a function that reports whether kube-proxy has no rules for the family of an address.
// It returns nil for the modes in which that cannot be read cheaply.
func unproxied(k cluster.Kubernetes) func(netip.Addr) bool {
	if k.KubeProxyMode() != cluster.KubeProxyNFTables {
		return nil
	}
	return func(a netip.Addr) bool {
		table := &nftables.Table{Name: "kube-proxy", Family: nftables.TableFamilyIPv4}
		if a.Is6() {
			table.Family = nftables.TableFamilyIPv6
		}
		// The chain has a few rules, however many Services there are. A missing table has none.
		rules, err := new(nftables.Conn).GetRules(table, &nftables.Chain{Name: "services"})
		return err == nil && len(rules) == 0
	}
}
