package e2e

import (
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/mustermetal/muster/images"
	"github.com/mustermetal/muster/test/mirror"
	"github.com/mustermetal/muster/test/rig"
	"github.com/mustermetal/muster/test/rig/machine"
	"github.com/mustermetal/muster/test/visit"
)

// TestStock follows the guide with servers whose image has only systemd, cloud-init, sshd and curl.
func TestStock(t *testing.T) {
	c := formStock(t, distribution{})
	for _, s := range c.servers {
		if found := c.sh(s, "for p in nft iptables modprobe wget; do command -v $p || true; done"); found != "" {
			t.Errorf("%s is not a minimal server: it has %s", s.Name, found)
		}
	}
}

// TestDistributions imitates the network stacks and firewalls of other distributions with Debian's
// packages.
func TestDistributions(t *testing.T) {
	long(t, "TestStock covers the same steps on Debian")
	for name, d := range map[string]distribution{
		"ubuntu": {
			packages: []string{"dbus", "udev", "netplan.io", "systemd-resolved", "ufw"},
			files: func(s *rig.Server) map[string]string {
				return map[string]string{"/etc/netplan/50-installer.yaml": fmt.Sprintf(netplan, s.Addr, s.Gateway, rig.MetadataAddr)}
			},
			with: `#cloud-config
runcmd:
- ln -sf ../run/systemd/resolve/stub-resolv.conf /etc/resolv.conf
- ufw allow 22/tcp
- ufw --force enable
`,
			active: "ufw status | grep -x 'Status: active'; networkctl status eth0 | grep 'routable (configured)'; grep 127.0.0.53 /etc/resolv.conf",
			reload: "ufw reload; systemctl restart systemd-networkd",
		},
		"rhel": {
			packages: []string{"dbus", "udev", "netbase", "network-manager", "firewalld"},
			files: func(s *rig.Server) map[string]string {
				return map[string]string{
					"/etc/NetworkManager/system-connections/eth0.nmconnection": fmt.Sprintf(keyfile, s.Addr, s.Gateway, rig.MetadataAddr),
					// A test server boots with its address set, so NetworkManager would ignore the profile.
					"/etc/NetworkManager/conf.d/10-test.conf": "[device-eth0]\nmatch-device=interface-name:eth0\nkeep-configuration=no\n",
				}
			},
			active: "firewall-cmd --state; firewall-cmd --get-zone-of-interface eth0; nmcli -t -f DEVICE,STATE device | grep -x eth0:connected; ! nmcli -t -f DEVICE,STATE device | grep -E '^(cni0|flannel|veth)' | grep -v unmanaged",
			reload: "firewall-cmd --reload; systemctl restart NetworkManager",
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := formStock(t, d)
			for _, s := range c.servers {
				c.sh(s, d.active)
				c.sh(s, d.reload)
			}
			c.webAnswers()
			// The distribution's firewall still blocks what the cluster does not need.
			worker := c.servers[1]
			c.sh(worker, "systemd-run python3 -m http.server 8000")
			c.eventually(time.Minute, "the unrelated web server", func() error {
				_, err := worker.Exec(c.ctx, "curl", "-sf", "http://127.0.0.1:8000")
				return err
			})
			if _, err := c.rig.ToR().Exec(c.ctx, "curl", "-sf", "-m", "2", fmt.Sprintf("http://%s:8000", worker.Addr)); err == nil {
				t.Error("port 8000 is open")
			}
		})
	}
}

const netplan = `network:
  version: 2
  ethernets:
    eth0: {addresses: [%s/31], routes: [{to: default, via: %s}], nameservers: {addresses: [%s]}}
`

const keyfile = `[connection]
id=eth0
type=ethernet
interface-name=eth0
[ipv4]
method=manual
address1=%s/31,%s
dns=%s
[ipv6]
method=disabled
`

// distribution describes how a server differs from a minimal Debian.
type distribution struct {
	packages []string
	files    func(*rig.Server) map[string]string // written by the installer
	with     string                              // the user's own cloud-config
	active   string                              // a script that fails unless the imitation is in effect
	reload   string                              // a script that reloads the firewall and the network configuration
}

// formStock runs init, lock, render and serve, and boots one control plane and two workers. It
// returns when a Service answers, also after serve has ended and a worker has rebooted.
func formStock(t *testing.T, d distribution) *formation {
	published := t.TempDir()
	if err := mirror.Lay(published, testImage(t).Lower); err != nil {
		t.Fatal(err)
	}
	image, err := images.Stock(t.Context(), recipe(t), d.packages...)
	if err != nil {
		t.Fatal(err)
	}
	c := begin(t, rig.Image{Lower: image.Lower})
	registry, userdata, dir := mirror.Registry(t, recipe(t)), binary(t, "userdata"), t.TempDir()
	t.Setenv("XDG_CACHE_HOME", t.TempDir())
	in := func(name string) string { return filepath.Join(dir, name) }

	inventory := "Name,Address,Gateway,MAC,Role\r\n"
	var planned []*rig.Server
	for i, name := range []string{"cp1", "w1", "w2"} {
		s := rig.Place(i + 1)
		s.Name, planned = name, append(planned, s)
		inventory += fmt.Sprintf("%s,%s/31,%s,%s,%s\r\n", name, s.Addr, s.Gateway, s.MAC, map[bool]string{true: "control-plane", false: "worker"}[i == 0])
	}
	c.must(os.WriteFile(in("servers.csv"), []byte(inventory), 0o644))
	c.run("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", in("key"))
	workstation := netip.MustParseAddrPort("10.66.255.5:8080")
	c.run("ip", "-n", c.rig.ToR().Netns(), "address", "add", workstation.Addr().String(), "dev", "lo")

	c.run(userdata, "init", "lab", "--dir", dir, "--inventory", in("servers.csv"), "--ssh-key", in("key.pub"), "--serve", workstation.String())
	file, err := os.ReadFile(in("cluster.yaml"))
	c.must(err)
	if strings.Contains(string(file), "# CHANGE") {
		t.Fatalf("the cluster file needs editing:\n%s", file)
	}
	file, err = rig.ForContainers(file)
	c.must(err)
	c.must(os.WriteFile(in("cluster.yaml"), file, 0o644))
	c.run(userdata, "lock", "-f", in("cluster.yaml"), "--from", published, "--images", "--registry", registry)
	flags := []string{"-f", in("cluster.yaml")}
	if d.with != "" {
		c.must(os.WriteFile(in("own.yaml"), []byte(d.with), 0o644))
		flags = append(flags, "--with", in("own.yaml"))
	}
	rendered := c.run(append([]string{userdata, "render"}, flags...)...)
	output, stop := c.serveSeeds(append([]string{userdata, "serve"}, flags...))

	for i, p := range planned {
		o := rig.ServerOptions{Name: p.Name, Platform: rig.Static, NoPods: true}
		if d.files != nil {
			o.Files = d.files(p)
		}
		if i == 0 { // pasted into a provider's form
			o.UserData = []byte(rendered + "\n")
		} else {
			argument := regexp.MustCompile(`ds=nocloud;s=http://\S+/` + p.Name + `/;dsmode=net`)
			c.eventually(time.Minute, "serve to print the kernel argument of "+p.Name, func() error {
				if o.KernelArgument = argument.FindString(output()); o.KernelArgument == "" {
					return fmt.Errorf("it printed:\n%s", output())
				}
				return nil
			})
		}
		s, err := c.rig.Add(o)
		c.must(err)
		c.servers = append(c.servers, s)
	}
	c.bootAll()
	c.awaitReady(6 * time.Minute)
	stop()
	t.Log(output())
	c.contains(output(), "bootstrap_linux_", "kubelet", "user-data")

	for _, s := range c.servers {
		c.contains(c.run(machine.InNetns(c.rig.ToR().Netns(), "ssh", "-F", "none", "-i", in("key"), "-o", "BatchMode=yes", "-o", "StrictHostKeyChecking=accept-new",
			"-o", "UserKnownHostsFile="+in("known_hosts"), "debian@"+s.Addr.String(), "hostname")...), s.Name)
	}
	c.startWeb()
	c.webAnswers()
	c.must(c.servers[2].Reboot(c.ctx))
	c.awaitReady(4 * time.Minute)
	c.webAnswers()
	return c
}

// serveSeeds runs userdata serve in the routers' namespace.
func (c *formation) serveSeeds(argv []string) (output func() string, stop func()) {
	log, err := os.Create(filepath.Join(c.t.TempDir(), "serve.log"))
	c.must(err)
	argv = machine.InNetns(c.rig.ToR().Netns(), argv...)
	cmd := exec.CommandContext(c.ctx, argv[0], argv[1:]...)
	cmd.Stdout, cmd.Stderr = log, log
	c.must(cmd.Start())
	output = func() string {
		data, _ := os.ReadFile(log.Name())
		return string(data)
	}
	return output, func() {
		c.must(cmd.Process.Signal(syscall.SIGTERM))
		c.must(cmd.Wait())
		c.must(log.Close())
	}
}

// startWeb creates a Service with a pod on each worker. No registry is reachable, so it imports the
// pods' image.
func (c *formation) startWeb() {
	archives, err := images.Archives(c.ctx, recipe(c.t))
	c.must(err)
	for _, file := range archives {
		if !strings.HasPrefix(filepath.Base(file), "web_") {
			continue
		}
		data, err := os.ReadFile(file)
		c.must(err)
		for _, s := range c.servers[1:] {
			c.must(s.WriteFile(c.ctx, "/root/web.tar", data, 0o600))
			c.sh(s, "ctr -n k8s.io images import /root/web.tar")
		}
	}
	c.must(c.servers[0].WriteFile(c.ctx, "/root/web.yaml", []byte(strings.Replace(visit.Manifest("web", 0), "LoadBalancer", "NodePort", 1)), 0o600))
	c.sh(c.servers[0], "kubectl apply -f /root/web.yaml")
}

// webAnswers waits until both workers' pods have answered through the control plane, which has no
// such pod: at the cluster IP, and at the NodePort from outside the cluster.
func (c *formation) webAnswers() {
	c.t.Helper()
	cp := c.servers[0]
	service := strings.Fields(c.sh(cp, "kubectl get service web -o 'jsonpath={.spec.clusterIP} {.spec.ports[0].nodePort}'"))
	for url, run := range map[string]func(...string) (string, error){
		"http://" + service[0]:                           func(argv ...string) (string, error) { return cp.Exec(c.ctx, argv...) },
		fmt.Sprintf("http://%s:%s", cp.Addr, service[1]): func(argv ...string) (string, error) { return c.rig.ToR().Exec(c.ctx, argv...) },
	} {
		var answers string
		c.eventually(2*time.Minute, "both pods to answer at "+url, func() error {
			out, err := run("curl", "-sSf", "-m", "2", url)
			if answers += out; !strings.Contains(answers, "w1") || !strings.Contains(answers, "w2") {
				return fmt.Errorf("answers so far: %q; last error: %w", answers, err)
			}
			return nil
		})
	}
	// CoreDNS is ready only if pods can reach the API server through its Service.
	c.sh(cp, "kubectl -n kube-system rollout status deployment/coredns --timeout=2m")
}
