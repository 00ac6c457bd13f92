// Package machines boots the disks of images/disk.sh in QEMU: servers with firmware, a kernel
// and cgroups of their own, in a rack without a way out. make image-test runs it.
package machines

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mustermetal/muster/test/rig/machine"
)

const networkConfig = `version: 2
ethernets:
  rack: {match: {name: "en*"}, addresses: [10.99.19.11/24], accept-ra: false, link-local: [], routes: [{to: 0.0.0.0/0, via: 10.99.19.1}],
    nameservers: {addresses: [10.99.19.1]}}
`

const networkData = `{"links": [{"id": "rack", "type": "phy", "ethernet_mac_address": "52:54:00:00:19:11"}],
"networks": [{"id": "private", "link": "rack", "type": "ipv4", "ip_address": "10.99.19.11", "netmask": "255.255.255.0",
	"routes": [{"network": "0.0.0.0", "netmask": "0.0.0.0", "gateway": "10.99.19.1"}]}],
"services": [{"type": "dns", "address": "10.99.19.1"}]}`

func noCloud(t *testing.T, userData string) []string {
	return drive(t, "CIDATA", map[string]string{"user-data": userData, "meta-data": "instance-id: first\nlocal-hostname: first\n", "network-config": networkConfig})
}

func TestMachines(t *testing.T) {
	site := newSite(t)
	site.pin(t)
	userData := site.render(t)
	t.Run("bookworm", func(t *testing.T) { // raw, BIOS, NoCloud
		t.Parallel() // one computes while the other waits
		r := newRack(t, site, "bookworm")
		site.bake(t, "bookworm", "raw", r.dir)
		run(t, "truncate", "-s", "20G", r.dir+"/disk.raw")
		first := &server{rack: r, name: "first", host: 11, board: 11, more: slices.Concat(disk(r.dir+"/disk.raw", "raw"), noCloud(t, userData))}
		testLife(t, first)
		testBareNetwork(t, first)
		testClone(t, first)
	})
	t.Run("trixie", func(t *testing.T) { // qcow2, UEFI, a config drive; then iPXE
		t.Parallel()
		r := newRack(t, site, "trixie")
		site.bake(t, "trixie", "qcow2", r.dir)
		run(t, "qemu-img", "resize", r.dir+"/disk.qcow2", "20G")
		first := &server{rack: r, name: "first", host: 11, board: 11, more: slices.Concat(disk(r.dir+"/disk.qcow2", "qcow2"), []string{"-bios", "/usr/share/ovmf/OVMF.fd"},
			drive(t, "config-2", map[string]string{
				"openstack/latest/user_data": userData, "openstack/latest/network_data.json": networkData,
				"openstack/latest/meta_data.json": `{"uuid": "first", "hostname": "first"}`,
			}))}
		testLife(t, first)
		testSecond(t, first)
	})
}

// testLife is a first boot, a reboot and a power loss.
func testLife(t *testing.T, s *server) {
	s.on(t)
	s.serves(t, "first boot")
	s.says(t, "and CoreDNS too", "curl -sS http://192.168.0.10:9153/metrics", "coredns_build_info")
	t.Log(s.sh(t, ". /etc/os-release; echo $PRETTY_NAME $(uname -r) $(stat -fc %T /sys/fs/cgroup) $(test -d /sys/firmware/efi && echo UEFI || echo BIOS); bootstrap status"))
	for what, script := range map[string]string{
		"units failed":                 "systemctl --failed --no-legend",
		"muster's units logged errors": "journalctl -q -p err -u 'muster*' -u 'kubeadm*'",
		"a registry was asked":         "journalctl -q -u containerd | grep PullImage",
		"the Elastic IP was withdrawn": `journalctl -q -u muster-announce | grep 'withdrawn=.*147.75.194.92'`,
	} {
		if said := s.sh(t, script+"; true"); said != "" {
			t.Errorf("%s:\n%s", what, said)
		}
	}

	s.reboot(t)
	s.on(t)
	s.serves(t, "reboot")
	order := regexp.MustCompile(`(?s)Stopped muster-announce.*stopped container=default/web-.*(stopped|killed) container=\S+/kube-apiserver.*stopped container=\S+/etcd`)
	if said := s.sh(t, "journalctl -b -1 -o cat -u muster-announce -u muster-pods | sed -n '/^Stopping/,$p'"); !order.MatchString(said) {
		t.Errorf("the shutdown was not as %s:\n%s", order, said)
	}

	s.sh(t, "truncate -s 0 /var/lib/cni/flannel/* && sync /var/lib/cni/flannel/*") // as a power loss leaves them, if they are young
	s.power.kill()
	s.on(t)
	s.serves(t, "power loss")
}

// reboot asks the server to reboot, and waits until QEMU has exited.
func (s *server) reboot(t *testing.T) {
	t.Helper()
	s.sh(t, "systemctl daemon-reload; systemd-run --on-active=1s --timer-property=AccuracySec=1ms systemctl reboot")
	began := time.Now()
	select {
	case <-s.power.ended:
		t.Logf("off after %.0f s of its own", time.Since(began).Seconds()/slowdown)
	case <-time.After(40 * time.Second * slowdown):
		t.Error("the control plane is not off within 40 s")
		<-s.power.ended
	}
}

// serves waits for an answer of the Service through the router, and for the agent to agree.
func (s *server) serves(t *testing.T, after string) {
	t.Helper()
	s.servesAt(t, after, "147.75.40.8")
}

// lastPhase prints the phase that the agent entered last during this boot.
const lastPhase = "journalctl -b -u muster -g 'msg=phase' -n 1"

func (s *server) servesAt(t *testing.T, after, address string) {
	t.Helper()
	until(t, after+": a pod on "+s.name+" answers", func() error {
		out, err := machine.Output(t.Context(), machine.InNetns(s.netns, "curl", "--noproxy", "*", "-sS", "--max-time", "4", "http://"+address)...)
		if err == nil && !strings.HasPrefix(out, "served by "+s.name) {
			err = fmt.Errorf("the answer is %q", out)
		}
		return err
	})
	s.says(t, "and it is ready", lastPhase, "phase=ready")
}

func testBareNetwork(t *testing.T, s *server) {
	s.sh(t, "ip route delete default")
	s.says(t, "without a default route: status says so", "bootstrap status", "Add a default route")
	s.sh(t, "systemctl stop systemd-resolved; : > /run/systemd/resolve/resolv.conf")
	s.says(t, "without a DNS server: doctor says so", "bootstrap doctor", "CoreDNS cannot start")
}

// testClone boots a used disk in other hardware.
func testClone(t *testing.T, used *server) {
	used.says(t, "bake --verify finds the used disk", "bootstrap bake --root / --verify", "/var/lib/etcd/member: ")
	used.sh(t, "sync")
	used.power.kill()
	clone := &server{rack: used.rack, name: "clone", host: used.host, board: 13, more: used.more}
	clone.on(t)
	clone.says(t, "a clone refuses to start", "bootstrap status", "cloned")
	if said := clone.sh(t, "pgrep -l 'kubelet|etcd|kube-apiserver'; true"); said != "" {
		t.Errorf("the clone runs %s", said)
	}
}

// testSecond has a server with an empty disk install itself by iPXE, and join with the
// user-data that is baked in.
func testSecond(t *testing.T, first *server) {
	ca := regexp.MustCompile(`sha256:[0-9a-f]{64}`).FindString(first.sh(t, "bootstrap status -o json | grep -i caHash"))
	second, _ := netboot(t, first.rack, "--join", "--ca", ca)
	second.on(t)
	second.serves(t, "iPXE")
	t.Log(first.sh(t, "bootstrap status"))
}
