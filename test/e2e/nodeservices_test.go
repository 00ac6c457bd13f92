package e2e

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/test/rig"
	"github.com/mustermetal/muster/test/visit"
)

// TestNodeServices exposes Services at the public addresses of two servers, which their Node objects do not have.
func TestNodeServices(t *testing.T) {
	long(t, "the tests of pkg/services and pkg/loadbalancer cover the decisions")
	c := form(t, shape{controlPlanes: 1, workers: 1, public: true, workloads: "all"})
	file := c.operator().file
	file.Spec.Network.LoadBalancer.Pools = []cluster.Pool{{Name: "nodes", Via: cluster.ViaNodes, Of: cluster.AddressPublic}}
	text, err := cluster.Marshal(file)
	c.must(err)
	data, err := c.rig.Render(c.ctx, binary(t, "userdata"), text)
	c.must(err)
	c.each(func(_ context.Context, s *rig.Server) error { return s.SetUserData(data) })
	c.bootAll()
	c.awaitReady(8 * time.Minute)
	plane, worker := c.servers[0], c.servers[1]
	c.must(visit.Web{}.Run(c.ctx, c.rig))
	c.settle(visitor)

	lists := func(service string, servers ...*rig.Server) {
		t.Helper()
		var want []string
		for _, s := range servers {
			want = append(want, s.Public.String())
		}
		c.eventually(time.Minute, fmt.Sprintf("Service %s to have the addresses %v", service, want), func() error {
			got, err := c.rig.Kubectl(c.ctx, "get", "service", service, "-o", "jsonpath={.status.loadBalancer.ingress[*].ip}")
			if err == nil && !slices.Equal(strings.Fields(got), want) {
				err = fmt.Errorf("it has %q", got)
			}
			return err
		})
	}
	answer := func(s *rig.Server) visit.Answer {
		t.Helper()
		v := visit.Start(c.ctx, c.rig.RouterNamespace(), visitor, netip.AddrPortFrom(s.Public, visit.Port))
		c.awaitVisits(v, 3)
		answers := slices.DeleteFunc(v.Stop(), func(a visit.Answer) bool { return a.Err != nil })
		return answers[len(answers)-1]
	}
	expose := func(name, port string) {
		c.kubectl("create", "service", "loadbalancer", name, "--tcp="+port+":8080")
		c.kubectl("set", "selector", "service", name, "app=web")
	}

	expose("web", "80")
	lists("web", plane, worker)
	for _, s := range c.servers {
		answer(s)
		_, err := s.Exec(c.ctx, "curl", "-sS", "--fail", "--max-time", "10", "http://"+s.Public.String())
		c.must(err)
	}

	expose("ssh", "22")
	c.eventually(time.Minute, "an event that refuses port 22", func() error {
		events, err := c.rig.Kubectl(c.ctx, "get", "events", "--field-selector", "involvedObject.name=ssh,reason=AddressRefused")
		if err == nil && !strings.Contains(events, "port 22/TCP is reserved for SSH") {
			err = fmt.Errorf("the events are %q", events)
		}
		return err
	})
	lists("ssh")
	_, err = c.rig.Kubectl(c.ctx, "patch", "service", "web", "-p", `{"spec":{"ports":[{"name":"ssh","port":22,"targetPort":8080}]}}`)
	if err == nil || !strings.Contains(err.Error(), "port 22 is reserved") {
		t.Errorf("adding port 22 to a Service with addresses: %v", err)
	}
	for _, s := range c.servers {
		_, err := s.Exec(c.ctx, "sh", "-c", "ssh-keygen -A && systemctl unmask ssh.service && systemctl start ssh.service")
		if err != nil {
			t.Error(err)
		}
		banner, err := c.rig.ToR().Exec(c.ctx, "timeout", "20", "bash", "-c", "head -n 1 </dev/tcp/"+s.Public.String()+"/22")
		if err != nil || !strings.HasPrefix(string(banner), "SSH-2.0") {
			t.Errorf("port 22 of %s answers %q, %v", s.Name, banner, err)
		}
	}

	// The command from docs/node-services.md.
	_, err = plane.Exec(c.ctx, "kubectl", "--kubeconfig", "/etc/kubernetes/admin.conf", "--server", "https://127.0.0.1:6443", "--tls-server-name", "kubernetes", "delete", "service", "ssh")
	if err != nil {
		t.Error(err)
	}

	c.kubectl("patch", "service", "web", "-p", `{"spec":{"externalTrafficPolicy":"Local"}}`)
	c.setReady(plane, false)
	lists("web", worker)
	c.eventually(time.Minute, "the pod to see the client's address", func() error {
		if a := answer(worker); a.Node != worker.Name || a.Client != visitor.String() {
			return fmt.Errorf("%s saw %s", a.Node, a.Client)
		}
		return nil
	})
	c.setReady(plane, true)
	lists("web", plane, worker)
}
