package e2e

import (
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mustermetal/muster/test/rig"
	"github.com/mustermetal/muster/test/rig/machine"
)

// fault is one way to break a cluster. names is what the first line of status must match.
type fault struct {
	what, askedOn, names string
	make                 func() (mend func())
}

// breaking makes faults.
type breaking struct{ *formation }

// on runs a script on some servers, and another to mend it.
func (c breaking) on(names, script, mend string) func() func() {
	run := func(script string) {
		for name := range strings.FieldsSeq(names) {
			c.sh(c.named(name), script)
		}
	}
	return func() func() { run(script); return func() { run(mend + "; sync -f /etc/kubernetes") } } // the power may go next
}

func (c breaking) stops(names, unit string) func() func() {
	return c.on(names, "systemctl stop "+unit, "systemctl start "+unit)
}

func (c breaking) freezes(names, pids string) func() func() {
	return c.on(names, "kill -STOP $("+pids+")", "kill -CONT $("+pids+") || true")
}

func (c breaking) hides(names, file string) func() func() {
	return c.on(names, "mkdir /root/aside; mv "+file+" /root/aside", "cp /root/aside/* $(dirname '"+file+"'); rm -r /root/aside") // containerd overlooks a file that is moved in
}

func (c breaking) atRouters(script string) {
	_, err := c.rig.ToR().Exec(c.ctx, "sh", "-ec", script)
	c.must(err)
}

// drops has the routers drop packets.
func (c breaking) drops(rules ...string) func() func() {
	return func() func() {
		script := "add table ip fault; add chain ip fault f { type filter hook prerouting priority 0; }"
		for _, rule := range rules {
			script += "; add rule ip fault f " + rule + " drop"
		}
		c.atRouters("nft '" + script + "'")
		return func() { c.atRouters("nft delete table ip fault") }
	}
}

func (c breaking) loses(names ...string) func() func() {
	return func() func() {
		for _, name := range names {
			c.must(c.named(name).PowerLoss(c.ctx))
		}
		return func() {
			for _, name := range names {
				c.must(c.named(name).Boot(c.ctx))
			}
		}
	}
}

func (c breaking) unplugs(s *rig.Server) func() func() {
	return func() func() { c.must(s.Unplug(c.ctx)); return func() { c.must(s.Plug(c.ctx)) } }
}

const manifests = "/etc/kubernetes/manifests/"

func (c breaking) ofNetwork() []fault {
	w1, w2, cp3 := c.named("w1"), c.named("w2"), c.named("cp3").Addr
	password := func(from, to string) {
		c.atRouters(fmt.Sprintf(`cd %s/tor; sed -i 's/password "%s"/password "%s"/' bird.conf; birdc -s bird.ctl configure`, c.rig.Dir(), from, to))
	}
	const link = " dev $(ip -o route show default | cut -d' ' -f5 | head -n 1)"
	return []fault{
		{"both routers are down", "cp1", "All BGP sessions to all routers", c.drops("tcp dport 179")},
		{"one router is down", "cp1", "All BGP sessions to router 169.254.255.2", c.drops("ip daddr 169.254.255.2")},
		{"one server's BGP traffic is dropped", "cp1", "w1: a BGP session has been down", c.drops(fmt.Sprint("ip saddr ", w1.Addr, " tcp dport 179"))},
		{"the BGP MD5 password is wrong", "cp1", "BGP session.*MD5", func() func() { password("rig-tor", "other"); return func() { password("other", "rig-tor") } }},
		{"the routers drop traffic to the Elastic IP", "cp1", "the endpoint .* is unreachable", c.drops(fmt.Sprint("ip daddr ", rig.ElasticIP))},
		{"the private network is down, but the public network is up", "w1", "w1 cannot reach any .* cluster's network", c.drops(fmt.Sprint("ip saddr ", w1.Addr), fmt.Sprint("ip daddr ", w1.Addr))},
		{"a cable is unplugged", "w2", "w2: interface .* has no carrier", c.unplugs(w2)},
		{"two servers have the same address", "cp1", "w1 also has .* belongs to w2", c.on("w1", fmt.Sprint("ip address add ", w2.Addr, "/32", link), fmt.Sprint("ip address del ", w2.Addr, "/32", link))},
		{"the metadata service is unreachable", "cp1", "cannot read metadata", c.drops(fmt.Sprint("ip daddr ", rig.MetadataAddr))},
		{"the DNS server is unresponsive", "cp1", "w1: no DNS server is responding", c.freezes("w1", "systemctl show -P MainPID dns")},
		{"IP forwarding is disabled", "cp1", "w1: IP forwarding", c.on("w1", "echo 0 > /proc/sys/net/ipv4/ip_forward", "echo 1 > /proc/sys/net/ipv4/ip_forward")},
		{"the BGP speaker is stopped", "cp1", "cp2: the BGP speaker is not running", c.stops("cp2", "muster-announce")},
		{"the CNI configuration is deleted", "cp1", "w2: the pod network is not configured", c.hides("w2", "/etc/cni/net.d/*")},
		{"a firewall blocks the etcd peer port", "cp1", "cp3: etcd is running but has no leader.*2380", c.drops(fmt.Sprint("ip saddr ", cp3, " tcp dport 2380"), fmt.Sprint("ip daddr ", cp3, " tcp dport 2380"))},
	}
}

func (c breaking) ofServers() []fault {
	const pki, fill = "/etc/kubernetes/pki/", "fallocate -l $(($(df --output=avail /var/lib/etcd | tail -1) - 20000))K /var/lib/etcd/filler"
	const short = `printf 'apiVersion: kubeadm.k8s.io/v1beta4\nkind: ClusterConfiguration\nkubernetesVersion: v1.36.3\nencryptionAlgorithm: ECDSA-P256\ncertificateValidityPeriod: 1s\n' > /root/short.yaml`
	alarm := func(action string) {
		cp2 := c.named("cp2")
		askEtcd(c.t, c.formation, cp2, &struct{}{}, "maintenance/alarm", `{"action": "`+action+`", "alarm": "NOSPACE", "memberID": "`+c.etcdHeader(cp2)["member_id"]+`"}`)
	}
	return []fault{
		{"a worker's kubelet is stopped", "cp1", "w1: kubelet is not running", c.stops("w1", "kubelet")},
		{"a control plane's kubelet hangs", "cp1", "cp2: kubelet is not responding", c.freezes("cp2", "pgrep -x kubelet")},
		{"containerd is stopped", "cp1", "w2: containerd is not running", c.stops("w2", "containerd")},
		{"containerd hangs", "cp1", "cp3: containerd is not responding", c.freezes("cp3", "pgrep -x containerd")},
		{"an agent is stopped", "cp1", "w2: the server is up, but its agent is not running", c.stops("w2", "muster")},
		{"the directory loses quorum", "cp1", "cp2, cp3: the directory is not responding", c.freezes("cp2 cp3", "systemctl show -P MainPID muster-directory")},
		{"an API server hangs", "cp1", "cp2: the API server is not responding", c.freezes("cp2", "pgrep -x kube-apiserver")},
		{"a scheduler manifest is deleted", "cp1", "cp3: kube-scheduler is not running.*is missing", c.hides("cp3", manifests+"kube-scheduler.yaml")},
		{"etcd is out of space", "cp1", "etcd is out of space", func() func() { alarm("ACTIVATE"); return func() { alarm("DEACTIVATE") } }},
		{"a certificate has expired", "cp1", "cp2: certificate .*apiserver.crt expired", c.on("cp2",
			"cp "+pki+"apiserver.* /root; "+short+"; kubeadm certs renew apiserver --config /root/short.yaml", "mv /root/apiserver.* "+pki)},
		{"an API server fails to start", "cp1", "cp3: the API server is not (running|ready)", c.on("cp3",
			"cp "+manifests+"kube-apiserver.yaml /root; sed 's/--allow-privileged/--mistyped/' /root/kube-apiserver.yaml > "+manifests+"kube-apiserver.yaml", "mv /root/kube-apiserver.yaml "+manifests)},
		{"a worker loses power", "cp1", "w1 is unreachable", c.loses("w1")},
		{"two servers lose power together", "cp1", "cp3, w2 are unreachable", c.loses("cp3", "w2")},
		{"etcd loses quorum", "cp1", "etcd has 1 of 3 members", c.loses("cp2", "cp3")},
		{"a control plane's disk is full", "cp1", "cp2: the disk is full", c.on("cp2", fill, "rm /var/lib/etcd/filler")},
		{"/var is read-only", "cp1", "w2: .* is on a read-only file system", func() func() {
			script := fmt.Sprintf(`at=$(findmnt -no TARGET -T %s); mount -o remount,errors=remount-ro $at; echo test > /sys/fs/ext4/$(basename $(findmnt -no SOURCE $at))/trigger_fs_error`, c.named("w2").HostPath("/var/lib/muster"))
			_, err := machine.Output(c.ctx, "sh", "-ec", script)
			c.must(err)
			return nil // it is the last
		}},
	}
}

// nameServer says of every name that there is none.
const nameServer = `rm -f /etc/resolv.conf; echo nameserver 127.0.0.77 > /etc/resolv.conf
systemd-run --unit=dns python3 -c '
import socket
s = socket.socket(type=socket.SOCK_DGRAM); s.bind(("127.0.0.77", 53))
while True:
    q, at = s.recvfrom(512); s.sendto(q[:2] + bytes([0x81, 0x83]) + q[4:], at)'`

// timestamp matches the times in a message, which would differ in every generated table.
var timestamp = regexp.MustCompile(`([A-Z][a-z]{2} \d+|\d{4}-\d\d-\d\d) \d\d:\d\d(:\d\d)? UTC`)

// namedWithin is the time in which the first line of status must name a fault.
const namedWithin = 20 * time.Second

// diagnosed injects a fault into a healthy cluster, and returns its row of the table.
func (c breaking) diagnosed(f fault) string {
	for _, name := range []string{"cp1", f.askedOn} {
		c.sh(c.named(name), "bootstrap status --watch --timeout 4m")
	}
	if mend := f.make(); mend != nil {
		defer mend()
	}
	began, first := time.Now(), ""
	err := c.within(namedWithin, func() error {
		first, _, _ = strings.Cut(c.sh(c.named(f.askedOn), "bootstrap status"), "\n")
		if problem, found := strings.CutPrefix(first, "PROBLEM: "); !found || !regexp.MustCompile(f.names).MatchString(problem) {
			c.pause(time.Second / 2)
			return errors.New(first)
		}
		return nil
	})
	took := time.Since(began)
	verdict := fmt.Sprintf("%.1f s", took.Seconds())
	if err != nil || took > namedWithin {
		verdict = fmt.Sprintf("**not within %s**", namedWithin)
		c.t.Errorf("the first line does not match %q after %s:\n%s", f.names, namedWithin, c.sh(c.named(f.askedOn), "bootstrap status"))
	}
	return fmt.Sprintf("| %s | %s | %s | %s |\n", f.what, f.askedOn, timestamp.ReplaceAllString(strings.TrimPrefix(first, "PROBLEM: "), "TIME"), verdict)
}

func TestFaultTable(t *testing.T) {
	c := breaking{lives(t, shape{controlPlanes: 3, workers: 2, podNetwork: "flannel", public: true, services: true, closed: true, metrics: metricsAt, kubernetes: []string{"encryptSecrets: true"}})}
	c.sh(c.named("w1"), nameServer)
	t.Run("looks", func(t *testing.T) { testLooks(t, c.formation) })
	t.Run("matrix", func(t *testing.T) { testMatrix(t, c) })
	c.t = t
	c.sh(c.named("w1"), "systemctl start kubelet") // in case testLooks failed
	table := "| fault | queried on | first line of `bootstrap status` | detected after |\n|---|---|---|---|\n"
	for _, f := range slices.Concat(c.ofDataPath(), c.ofNetwork(), c.ofServers()) {
		t.Run(f.what, func(t *testing.T) {
			c.t = t
			row := c.diagnosed(f)
			t.Log(row)
			table += row
		})
	}
	c.t = t
	if path := os.Getenv("MUSTER_FAULT_TABLE"); path != "" {
		page, err := os.ReadFile(path)
		c.must(err)
		head, _, _ := strings.Cut(string(page), "| fault |")
		c.must(os.WriteFile(path, []byte(head+table), 0o644))
	}
}
