package faults

import (
	"crypto/tls"
	"encoding/json"
	"fmt"
	"net"
	"net/netip"
	"strings"

	"github.com/google/go-cmp/cmp"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/identity"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/rpc"
)

// strangerIsRefused has somebody enrol who has the user-data and no server, and call
// itself what is no name. Elsewhere that would be a path for all nodes, a selector, part
// of another's node, or another member. Nobody loses anything by it.
func (r *trial) strangerIsRefused() {
	r.Helper()
	ca := r.sealedCA("cp1")
	r.together(ca)
	r.api("/api/v1/namespaces/default/pods", "--data", `{"metadata": {"name": "web", "namespace": "default", "ownerReferences": [{"kind": "ReplicaSet", "controller": true}]}, "spec": {"nodeName": "w2"}}`)
	before := r.belongings()
	w2, err := r.by["w2"].Status(r.ctx)
	r.must(err)
	calls, to := r.enrol("cp1")
	for _, is := range []struct{ name, why string }{
		{".", "is not a valid node name"}, {"=w2", "is not a valid node name"}, {"w2/status", "is not a valid node name"}, {w2.Inst, "is an instance ID"},
	} {
		_, err := calls.ClaimRole(r.ctx, to, agent.RoleRequest{Name: is.name, Address: balancerIP, Joining: true})
		if err == nil || !strings.Contains(err.Error(), is.why) || strings.Contains(err.Error(), "\n") {
			r.Errorf("a role for %q: %v; want one sentence with %q", is.name, err, is.why)
		}
		for _, step := range []agent.LeaveStep{agent.LeaveDrain, agent.LeaveEnd} {
			if _, err := calls.Leave(r.ctx, to, agent.LeaveRequest{Step: step}); err == nil {
				r.Errorf("the step %s of a leave was done for %q", step, is.name)
			}
		}
	}
	if diff := cmp.Diff(before, r.belongings()); diff != "" {
		r.Fatalf("what the members have (-before +after):\n%s", diff)
	}
	r.together(ca)
}

// belongings are the nodes, as far as they take pods, the pods, and what the directory
// keeps of every member and of everybody whose certificate is revoked.
func (r *trial) belongings() (all []string) {
	r.Helper()
	for _, kind := range []string{"nodes", "pods"} {
		var list struct {
			Items []struct {
				Metadata struct{ Name string }
				Spec     struct{ Unschedulable bool }
			}
		}
		r.must(json.Unmarshal([]byte(r.api("/api/v1/"+kind)), &list))
		if len(list.Items) == 0 {
			r.Fatalf("there are no %s", kind)
		}
		for _, o := range list.Items {
			all = append(all, fmt.Sprintf("%s %s, cordoned: %t", kind, o.Metadata.Name, o.Spec.Unschedulable))
		}
	}
	records, err := r.by["cp1"].Exec(r.ctx, "curl", "-sS", "--fail", "--unix-socket", layout.DirectorySock, "--data", "{}", "http://directory/v1/records")
	r.must(err)
	return append(all, strings.SplitAfter(records, "},")...)
}

// api asks the API server of cp1.
func (r *trial) api(path string, more ...string) string {
	r.Helper()
	const pki = layout.KubernetesPKI
	out, err := r.by["cp1"].Exec(r.ctx, append([]string{
		"curl", "-sS", "--fail-with-body", "--cacert", pki + "/ca.crt", "--cert", pki + "/apiserver.crt", "--key", pki + "/apiserver.key",
		"https://" + netip.AddrPortFrom(r.by["cp1"].Address, apiPort).String() + path,
	}, more...)...)
	r.must(err)
	return out
}

// enrol gets a certificate of the agent CA from a control plane, by the cluster's secret
// alone, and returns the way to its agents' port.
func (r *trial) enrol(at string) (*rpc.Client, agent.Peer) {
	r.Helper()
	keys, err := identity.Derive(r.plan.Secret, r.plan.ID)
	r.must(err)
	ca, err := identity.EnrolmentAuthority(keys)
	r.must(err)
	leaf, err := ca.Issue(identity.Subject{Inst: identity.NewInst(), HW: identity.NewInst()})
	r.must(err)
	ring, err := identity.NewKeyring(leaf, ca.Certificate())
	r.must(err)
	key, err := identity.NewKey()
	r.must(err)
	csr, err := identity.Request(key)
	r.must(err)

	who := func(cs tls.ConnectionState) (agent.Caller, error) {
		inst, hw, err := identity.PeerOf(cs)
		return agent.Caller{Inst: inst, HW: hw}, err
	}
	const agents, enrolment = 9761, 9762
	door := r.lead(netip.AddrPortFrom(r.by[at].Address, enrolment))
	enrolled, err := rpc.NewClient(door.Port(), ring.ClientConfig, who).Enrol(r.ctx, agent.Peer{Address: door.Addr()}, agent.EnrolRequest{CSR: csr})
	r.must(err)
	ring, err = identity.ParseKeyring(enrolled.CA, enrolled.Leaf, key)
	r.must(err)
	way := r.lead(netip.AddrPortFrom(r.by[at].Address, agents))
	return rpc.NewClient(way.Port(), ring.ClientConfig, who), agent.Peer{Address: way.Addr()}
}

// lead opens a port of this host's loopback that leads to a place on the fabric: the
// product's client connects from the namespace that it is in.
func (r *trial) lead(to netip.AddrPort) netip.AddrPort {
	r.Helper()
	l, err := net.Listen("tcp4", "127.0.0.1:0")
	r.must(err)
	r.Cleanup(func() { _ = l.Close() })
	go forward(l, func() (net.Conn, error) { return fromBalancer(to) })
	return l.Addr().(*net.TCPAddr).AddrPort()
}
