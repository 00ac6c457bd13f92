package machines

import (
	"crypto/sha256"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"gopkg.in/yaml.v3"

	"github.com/mustermetal/muster/images"
	"github.com/mustermetal/muster/test/faults/fabric"
	"github.com/mustermetal/muster/test/mirror"
	"github.com/mustermetal/muster/test/rig/machine"
)

const (
	stockAddress = "10.99.19.12" // from the rack's DHCP server
	serveAddress = router + ":8080"
	// outsider is a second address of the router, outside the networks that muster's firewall trusts.
	outsider = "203.0.113.7"
	kubectl  = "kubectl --kubeconfig /etc/kubernetes/admin.conf "
	// swapEnabled is part of the kernel's message for swapon.
	swapEnabled = "swap on /swap.img"
)

// stockEdits are merged into the cluster file that userdata init writes.
const stockEdits = `spec:
  # The rack has no NTP server.
  time: {require: peers}
  # Under emulation, these two cannot renew their leases in time.
  kubernetes:
    controllerManager: {extraArgs: [{name: leader-elect, value: "false"}]}
    scheduler: {extraArgs: [{name: leader-elect, value: "false"}]}
  # By default, only servers with a public address have a firewall.
  network: {firewall: {mode: "on"}}
`

const stockService = `apiVersion: apps/v1
kind: DaemonSet
metadata: {name: web}
spec:
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      terminationGracePeriodSeconds: 1
      containers: [{name: web, image: "` + images.WebImage + `", imagePullPolicy: Never, args: [--node=stock]}]
---
apiVersion: v1
kind: Service
metadata: {name: web}
spec: {type: NodePort, selector: {app: web}, ports: [{port: 80, targetPort: 8080, nodePort: 30080}]}
`

// TestStockMachine follows the user's path from userdata init to a cluster, on a disk that has swap
// and AppArmor and nothing of muster. Containers cannot test either, because they share a kernel.
func TestStockMachine(t *testing.T) {
	site := newEmptySite(t)
	o := images.Options{Cache: site.cache, Log: os.Stderr}
	image, err := images.Ensure(t.Context(), o)
	must(t, err)
	must(t, mirror.Lay(site.path("mirror"), image.Lower))
	r := newRack(t, site, "stock")
	run(t, machine.InNetns(r.netns, "ip", "address", "add", outsider+"/32", "dev", "rack")...)
	s := stockServer(t, r)

	program, err := filepath.Abs(userdata)
	must(t, err)
	// The download cache starts empty, so serve has only what this lock put there.
	operator := func(args ...string) []string {
		return append([]string{"env", "-C", site.dir, "XDG_CACHE_HOME=" + site.path("cache"), program}, args...)
	}
	write(t, site.path("servers.csv"), "name,address,mac,role\nstock,"+stockAddress+"/24,"+mac(s.board)+",control-plane\n")
	t.Log(run(t, operator("init", "lab", "--inventory", "servers.csv", "--ssh-key", "key.pub", "--serve", serveAddress)...))
	editYAML(t, site.path("cluster.yaml"), stockEdits)
	t.Log(run(t, operator("lock", "--from", "mirror", "--images", "--registry", mirror.Registry(t, o))...))
	write(t, site.path("seed.iso"), run(t, operator("render", "--format", "iso")...))
	serve := r.start(t, "serve", operator("serve")...)
	serveLog := func() string { return run(t, "cat", filepath.Join(r.logs, "serve.log")) }
	until(t, "userdata serve is listening", func() error {
		select {
		case <-serve.ended:
			t.Fatalf("userdata serve exited:\n%s", serveLog())
		default:
		}
		if out := serveLog(); !strings.Contains(out, "Listening on") {
			return fmt.Errorf("its output is %q", out)
		}
		return nil
	})

	withoutISO := s.more
	s.more = slices.Concat(withoutISO, cdrom(site.path("seed.iso")))
	s.on(t)
	s.says(t, "the SSH key is accepted", "echo $SUDO_USER", s.user)
	s.says(t, "swap was on at first", "journalctl -b -k", swapEnabled)
	// Each wait has its own time limit, and together these steps can exceed it.
	s.says(t, "containerd is running", "systemctl show -p ActiveState containerd", "=active")
	s.says(t, "kubeadm init has started", "ls /etc/kubernetes", "admin.conf")
	s.says(t, "the agent is ready", lastPhase, "phase=ready")
	s.deployWeb(t, o)
	checkStock(t, s, "first boot")

	serve.kill()
	if out := serveLog(); !strings.Contains(out, `/kubelet" 20`) || strings.Contains(out, "bootstrap_linux") {
		t.Errorf("want the kubelet from userdata serve and the agent from the ISO image, but serve logged:\n%s", out)
	}

	s.reboot(t)
	s.more = withoutISO
	s.on(t)
	checkStock(t, s, "reboot")
	if strings.Contains(s.sh(t, "journalctl -b -k"), swapEnabled) {
		t.Error("swap was enabled again during the reboot")
	}
}

// checkStock checks everything that must hold after each boot.
func checkStock(t *testing.T, s *server, boot string) {
	s.servesAt(t, boot, stockAddress+":30080")
	s.says(t, boot+": the node is Ready", kubectl+"get node stock --no-headers", " Ready ")
	t.Log(s.sh(t, "uname -r; bootstrap status; true"))

	for problem, script := range map[string]string{
		"swap is on":               "swapon --show --noheadings",
		"nft is installed":         "command -v nft",
		"units failed":             "systemctl --failed --no-legend",
		"containerd pulled images": "journalctl -b -q -u containerd | grep PullImage",
	} {
		if out := s.sh(t, "exec 2>&1; "+script+"; true"); out != "" {
			t.Errorf("%s: %s:\n%s", boot, problem, out)
		}
	}

	// flannel's container has a shell and is not privileged, so containerd applies its default profile.
	out := s.sh(t, kubectl+"-n kube-flannel exec daemonset/kube-flannel-ds -c kube-flannel -- sh -c "+quote(signalScript))
	if out != signalOutput {
		t.Errorf("%s: the container's AppArmor profile and signal results are\n%s\nwant\n%s", boot, out, signalOutput)
	}

	if table := s.sh(t, "bootstrap net firewall"); !strings.Contains(table, "table inet muster {") {
		t.Errorf("%s: the kernel does not have muster's firewall table: %q", boot, table)
	}
	// Port 22 is not filtered, and shows that the outsider has a route to the server.
	for _, c := range []struct {
		from, port string
		open       bool
	}{{outsider, "22", true}, {router, "10250", true}, {outsider, "10250", false}, {router, "30080", true}, {outsider, "30080", false}} {
		if err := s.dial(c.from, c.port); (err == nil) != c.open {
			t.Errorf("%s: connecting from %s to port %s: got error %v, want open=%t", boot, c.from, c.port, err, c.open)
		}
	}
}

// signalScript prints its AppArmor profile, and signals the container's first process and a child.
const (
	signalScript = `read -r profile </proc/self/attr/current; echo "$profile"
kill -CONT 1; echo "first process: $?"
sleep 60 & kill $!; wait $! 2>/dev/null; echo "child: $?"`
	signalOutput = "cri-containerd.apparmor.d (enforce)\nfirst process: 0\nchild: 143"
)

// stockServer returns a server with a new copy of the disk from stock.sh, which is cached until
// the script changes. kernelArgs are added to the kernel's command line.
func stockServer(t *testing.T, r *rack, kernelArgs ...string) *server {
	began := time.Now()
	dir := filepath.Join(r.cache, fmt.Sprintf("qemu-stock-%.6x", sha256.Sum256([]byte(run(t, "cat", "stock.sh")))))
	if _, err := os.Stat(dir); err != nil {
		outdated, _ := filepath.Glob(filepath.Join(r.cache, "qemu-stock-*"))
		// An interrupted build may have left /dev mounted.
		run(t, append([]string{"rm", "-rf", "--one-file-system"}, outdated...)...)
		run(t, "./stock.sh", dir+".part")
		must(t, os.Rename(dir+".part", dir))
	}
	file := filepath.Join(t.TempDir(), "disk.raw")
	run(t, "cp", "--sparse=always", dir+"/disk.raw", file)
	t.Logf("the disk is ready after %.0f s", time.Since(began).Seconds())
	return &server{rack: r, name: "stock", user: "debian", host: 12, board: 12, more: append(disk(file, "raw"),
		"-kernel", dir+"/vmlinuz", "-initrd", dir+"/initrd.img", "-append", strings.Join(append([]string{"root=/dev/vda ro console=ttyS0", emulationArgs}, kernelArgs...), " "))}
}

// cdrom returns the arguments for an ISO image in a CD drive, as a BMC's virtual media provide it.
func cdrom(file string) []string {
	return []string{"-drive", "id=cd,if=none,media=cdrom,format=raw,file=" + file, "-device", "ide-cd,drive=cd"}
}

// deployWeb creates a Service as a user would. No registry has its image, so the test imports it.
func (s *server) deployWeb(t *testing.T, o images.Options) {
	run(t, "cp", archive(t, o, "web_"), s.dir+"/web.tar")
	write(t, s.dir+"/web.yaml", stockService)
	s.sh(t, "curl -fsS http://"+router+"/web.tar | ctr -n k8s.io images import --local -")
	s.says(t, "the Service is created", kubectl+"apply -f http://"+router+"/web.yaml", "service/web ")
}

// archive returns the archive of a container image of the test servers, by the start of its name.
func archive(t *testing.T, o images.Options, prefix string) string {
	archives, err := images.Archives(t.Context(), o)
	must(t, err)
	i := slices.IndexFunc(archives, func(file string) bool { return strings.HasPrefix(filepath.Base(file), prefix) })
	if i < 0 {
		t.Fatalf("no archive starts with %s in %q", prefix, archives)
	}
	return archives[i]
}

// dial connects to a TCP port of the stock server from one of the router's addresses.
func (r *rack) dial(from, port string) error {
	return fabric.In(machine.NetnsPath(r.netns), func() error {
		dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(from)}, Timeout: 10 * time.Second}
		conn, err := dialer.Dial("tcp", net.JoinHostPort(stockAddress, port))
		if err != nil {
			return err
		}
		return conn.Close()
	})
}

// editYAML merges edits into a file. Mappings are merged key by key, and other values are replaced.
func editYAML(t *testing.T, file, edits string) {
	var merge func(into, from map[string]any)
	merge = func(into, from map[string]any) {
		for key, value := range from {
			old, wasMap := into[key].(map[string]any)
			if edit, isMap := value.(map[string]any); wasMap && isMap {
				merge(old, edit)
			} else {
				into[key] = value
			}
		}
	}
	var into, from map[string]any
	must(t, yaml.Unmarshal([]byte(run(t, "cat", file)), &into))
	must(t, yaml.Unmarshal([]byte(edits), &from))
	merge(into, from)
	data, err := yaml.Marshal(into)
	must(t, err)
	write(t, file, string(data))
}
