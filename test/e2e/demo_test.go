package e2e

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/test/rig"
)

// demoRun is a formation that test/demo creates and changes.
type demoRun struct {
	*formation
	dir string
}

func newDemo(t *testing.T) demoRun {
	testImage(t)
	d := demoRun{&formation{t: t, ctx: limited(t)}, filepath.Join(t.TempDir(), "demo")}
	t.Cleanup(func() {
		var err error
		if d.rig, err = rig.Open(d.dir, nil); err == nil && t.Failed() {
			d.explain(t)
		}
		if err := rig.Destroy(context.WithoutCancel(d.ctx), d.dir, nil); err != nil {
			t.Error(err)
		}
	})
	return d
}

// demo runs test/demo and returns its output.
func (d demoRun) demo(args ...string) string {
	d.t.Helper()
	return d.run(append([]string{"go", "run", "-trimpath", "../demo", "--name", fmt.Sprintf("e2e%d", os.Getpid()), "--dir", d.dir,
		"--agent", binary(d.t, "bootstrap"), "--userdata", binary(d.t, "userdata"), "--deadline", "8m"}, args...)...)
}

// reopen reads the rig again after the demo has changed it. Control planes come first, as in form.
func (d demoRun) reopen() {
	var err error
	d.rig, err = rig.Open(d.dir, nil)
	d.must(err)
	for i, s := range d.servers {
		d.servers[i] = d.named(s.Name)
	}
	if len(d.servers) > 0 {
		return
	}
	for _, role := range []member.Role{member.ControlPlane, member.Worker} {
		d.servers = append(d.servers, slices.DeleteFunc(d.rig.Servers(), func(s *rig.Server) bool { return d.status(s).Role != role })...)
	}
}

// restoreAsPrinted runs the restore command in the output of make disaster.
func (d demoRun) restoreAsPrinted(said string) (survivor *rig.Server) {
	d.t.Helper()
	command := regexp.MustCompile(`(userdata run --on (\S+) -- restore --confirm-dead \S+,\S+) --yes`).FindStringSubmatch(said)
	if command == nil {
		d.t.Fatalf("make disaster prints no restore command:\n%s", said)
	}
	survivor = d.named(command[2])
	d.rig.AdminOf(survivor)
	d.restoreRemotely(command[1])
	return survivor
}

// TestDemo is CI's formation with BGP: make demo, and the restore that make disaster prints.
func TestDemo(t *testing.T) {
	d := newDemo(t)
	c, dir, demo, reopen := d.formation, d.dir, d.demo, d.reopen

	said := demo()
	t.Log(said)
	c.contains(said, "$ userdata init demo", "$ userdata check", "$ userdata render > user-data", "5 of 5 nodes are Ready", "served by node")
	if strings.Contains(said, ": warning: ") || !strings.Contains(said, "warnings about the added lines") {
		t.Error("the warnings of userdata are not folded into one line")
	}
	if pods := regexp.MustCompile(`(?m)^kube-flannel +\S+ +1/1 +Running`).FindAllString(said, -1); len(pods) != 5 {
		t.Errorf("flannel runs on %d of 5 servers", len(pods))
	}
	reopen()
	survivor := c.servers[0]
	c.awaitThree()
	testEtcd(t, c, 3)
	testOneInit(t, c)
	testEncryption(t, c, c.servers[:3])
	c.contains(c.sh(survivor, "bootstrap status"), "Join policy is closed")
	testNetworkPolicy(t, c, c.servers[3], c.servers[4])
	_, explore, _ := strings.Cut(said, "leave it with exit:")
	explore, _, _ = strings.Cut(explore, "View the report")
	c.contains(demo("--shell", "workstation", "sh", "-ec", explore), "5 of 5 servers ready", "kubeadm:cluster-admins")
	c.sh(survivor, "kubectl create secret generic before --from-literal=a=b")

	said = demo("--disaster")
	reopen()
	c.contains(demo("--shell", "cp1", "hostname"), survivor.Name)
	c.contains(d.restoreAsPrinted(said).Name, survivor.Name)
	c.contains(c.kubectl("get", "secret", "before", "-o", "jsonpath={.data.a}"), "Yg==")

	demo("--disaster")
	reopen()
	c.awaitThree()
	web := "http://" + strings.TrimSpace(c.kubectl("get", "service", "web", "-o", "jsonpath={.status.loadBalancer.ingress[0].ip}"))
	c.eventually(time.Minute, "the Service to answer after the restore", func() error {
		_, err := c.rig.ToR().Exec(c.ctx, "curl", "-sf", "-m", "5", web)
		return err
	})
	// The rig builds CoreDNS with few plugins; it becomes ready only if they suit the Corefile.
	c.kubectl("-n", "kube-system", "rollout", "status", "deployment/coredns", "--timeout=4s")

	demo("--down")
	if _, err := os.Stat(dir); !os.IsNotExist(err) {
		t.Errorf("make demo-down left %s: %v", dir, err)
	}
}
