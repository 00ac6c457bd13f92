package cluster

import (
	"fmt"
	"net/netip"
	"syscall"
	"testing"
	"time"
)

// 1,000 servers and lists of 10,000 elements, most of which have a problem.
func TestConsistencyOfLargeFiles(t *testing.T) {
	c := mustParse(t, threeServers)
	s := &c.Spec
	s.Static, s.Servers.Expect = nil, 1000
	address := func(block, i int) netip.Addr { return netip.AddrFrom4([4]byte{10, byte(block), byte(i >> 8), byte(i)}) }
	for i := range s.Servers.Expect {
		name := fmt.Sprint("n", i)
		s.Static = append(s.Static, StaticServer{ID: name, Hostname: name, Addresses: []StaticAddress{{Address: netip.PrefixFrom(address(0, i+1), 16)}}})
	}
	for i := range 10_000 {
		name := fmt.Sprint("n", i)
		s.Discovery = append(s.Discovery, Discovery{Subnet: single(address(1, i)).String()})
		s.Servers.Eligible.List = append(s.Servers.Eligible.List, name)
		s.Kubernetes.Nodes = append(s.Kubernetes.Nodes, NodeRule{Match: NodeMatch{Hostname: "*" + name}})
		s.Kubernetes.APIServer.ExtraArgs = append(s.Kubernetes.APIServer.ExtraArgs, ExtraArg{"token-auth-file", "/a/" + name})
		s.Kubernetes.APIServer.ExtraVolumes = append(s.Kubernetes.APIServer.ExtraVolumes, ExtraVolume{Name: name, HostPath: "/b/" + name, MountPath: "/b/" + name})
		s.Registries = append(s.Registries, Registry{Name: name, Username: "a", Mirrors: []string{"https://192.168.0.1"}})
		s.Network.LoadBalancer.Pools = append(s.Network.LoadBalancer.Pools, Pool{Addresses: []netip.Prefix{single(address(2, i))}})
	}
	cpu := func() time.Duration {
		var u syscall.Rusage
		if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
			t.Fatal(err)
		}
		return time.Duration(u.Utime.Nano() + u.Stime.Nano())
	}
	v, start := validator{Cluster: c}, cpu()
	v.consistency()
	used := cpu() - start
	t.Logf("%s of processor time", used)
	if Err(v.problems) == nil || used > 10*time.Second { // allows for the race detector
		t.Errorf("found %d problems in %s", len(v.problems), used)
	}
}
