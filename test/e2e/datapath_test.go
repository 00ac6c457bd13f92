package e2e

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/mustermetal/muster/test/rig"
	"github.com/mustermetal/muster/test/visit"
)

// filters adds a base chain to a server. The definition starts with the hook.
func (c breaking) filters(name, chain string) func() func() {
	return c.on(name, "nft 'add table inet site; add chain inet site guard { type filter hook "+chain+"; }'", "nft delete table inet site")
}

// inKubeSystem runs a kubectl command, and another to undo it.
func (c breaking) inKubeSystem(do, undo string) func() func() {
	return c.on("cp1", "kubectl -n kube-system "+do, "kubectl -n kube-system "+undo+"; kubectl -n kube-system rollout status deployment/coredns --timeout 3m")
}

// tunnel matches the pod network's packets between two groups of servers.
func tunnel(from, to []*rig.Server) string {
	set := func(servers []*rig.Server) string {
		var addresses []string
		for _, s := range servers {
			addresses = append(addresses, s.Addr.String())
		}
		return "{ " + strings.Join(addresses, ", ") + " }"
	}
	return "ip saddr " + set(from) + " ip daddr " + set(to) + " udp dport 8472"
}

// ofDataPath returns faults that leave every process of muster and every Node healthy.
func (c breaking) ofDataPath() []fault {
	w1, w2 := []*rig.Server{c.named("w1")}, []*rig.Server{c.named("w2")}
	workers, planes := []*rig.Server{w1[0], w2[0]}, []*rig.Server{c.named("cp1"), c.named("cp2"), c.named("cp3")}
	c.must(visit.Web{}.Run(c.ctx, c.rig))
	web := c.expose(visit.Service{Name: "web"}, workers...).Addr()
	c.awaitProbes()
	c.sh(c.named("cp1"), "kubectl cordon w1") // CoreDNS cannot start with the loopback nameserver of w1
	podsOfW2 := strings.TrimSpace(c.kubectl("get", "node", "w2", "-o", "jsonpath={.spec.podCIDR}"))
	const restartFlannel = "pkill -x flanneld"
	return []fault{
		{"a worker's firewall blocks VXLAN", "cp1", "^w1: pod traffic.*(site.*guard|guard.*site)", c.filters("w1", "input priority 0; udp dport 8472 drop")},
		{"the FORWARD policy is DROP, as after installing Docker", "cp1", "^w2: pod traffic.*FORWARD", c.on("w2", "iptables -P FORWARD DROP", "iptables -P FORWARD ACCEPT")},
		{"the routers drop VXLAN from one worker", "cp1", "^w2: pod traffic to other servers", c.drops(tunnel(w2, c.servers))},
		{"the routers drop VXLAN between two racks", "cp1", "^w1, w2.*: pod traffic to and from other servers", c.drops(tunnel(workers, planes), tunnel(planes, workers))},
		{"the routers drop a worker's large packets", "cp1", "^w1: pod traffic.*only packets larger than", c.drops(tunnel(c.servers, w1) + " meta length > 1200")},
		{"a worker's link loses half of its packets", "cp1", "^w2: pod traffic.*intermittently", c.drops(tunnel(c.servers, w2) + " numgen random mod 2 0")},
		{"a worker's MTU is too small", "cp1", "^w2: pod traffic.*larger than.*eth0", c.on("w2", "ip link set eth0 mtu 1300", "ip link set eth0 mtu 1500")},
		{"the VXLAN interface is down", "cp1", "^w1: pod traffic.*flannel.1", c.on("w1", "ip link set flannel.1 down", "ip link set flannel.1 up; "+restartFlannel)},
		{"the route to a worker's pods is missing", "cp1", "^w1: pod traffic.*w2.*route", c.on("w1", "ip route save "+podsOfW2+" > /run/route; ip route del "+podsOfW2, "ip route restore < /run/route")},
		{"no CoreDNS pod exists", "cp1", "(?i)coredns", c.inKubeSystem("scale deployment/coredns --replicas 0", "scale deployment/coredns --replicas 2")},
		{"CoreDNS hangs", "cp1", "cluster DNS", c.on("cp1 cp2 cp3 w1 w2", "pkill -STOP -x coredns || true", "pkill -CONT -x coredns || true")},
		{"a system pod cannot pull its image", "cp1", "coredns.*missing:1", c.inKubeSystem("set image deployment/coredns coredns=127.0.0.1:1/missing:1", "rollout undo deployment/coredns")},
		{"a worker's Service rules are deleted", "cp1", "^w1: .*(cluster IP|kube-proxy)", c.on("w1", "nft delete table ip kube-proxy", "pkill -x kube-proxy")},
		{"a firewall blocks the kubelet's port", "cp1", "^w2: the kubelet cannot be reached.*(site.*guard|guard.*site)", c.filters("w2", "input priority 0; iif != lo tcp dport 10250 drop")},
		{"a firewall blocks a LoadBalancer address", "cp1", "^w1: the LoadBalancer address .* default/web", c.filters("w1", fmt.Sprint("prerouting priority -300; ip daddr ", web, " drop"))},
	}
}

// awaitProbes waits until all paths have worked once, which ends their grace periods.
func (c *formation) awaitProbes() {
	c.t.Helper()
	c.eventually(3*time.Minute, "all probes to pass", func() error {
		out, err := c.servers[0].Exec(c.ctx, "bootstrap", "doctor", "--cluster")
		if err == nil && strings.Contains(out, "- skipped") {
			return errors.New(out)
		}
		return err
	})
}

// testMatrix runs bootstrap doctor --cluster on a healthy cluster, and with VXLAN blocked on one server.
func testMatrix(t *testing.T, c breaking) {
	c.t = t
	cp1 := c.named("cp1")
	c.awaitProbes()
	defer c.filters("w1", "input priority 0; udp dport 8472 drop")()()
	out := c.sh(cp1, "bootstrap doctor --cluster || echo exit $?")
	t.Log(out)
	c.contains(out, "w1: pod traffic from other servers", "exit 1")
}
