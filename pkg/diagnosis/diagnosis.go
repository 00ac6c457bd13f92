// Package diagnosis names what is wrong with a formed cluster, from what its servers say: causes
// in the order of what to do first, without what only follows from them.
//
// Floor 1, for muster's own programs.
package diagnosis

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/mustermetal/muster/pkg/member"
)

// Cause is one thing that is wrong.
type Cause struct {
	Kind    Kind     `json:"kind"`
	Text    string   `json:"text"` // what, who and since when, what still works, and what to do
	Servers []string `json:"servers,omitempty"`
	// Code is the kind, or a more specific code where one kind covers problems with different remedies.
	Code    member.Code `json:"code,omitempty"`
	Runbook string      `json:"runbook,omitempty"` // the entry for the code
}

// Kind is what programs go by: one of these, or the name of a check that fails.
type Kind string

// Kinds.
const (
	DoubleAddress  Kind = "double-address"
	Alone          Kind = "alone"
	DiskFull       Kind = "disk-full"
	Clock          Kind = "clock"
	Restore        Kind = "restore"
	NoControlPlane Kind = "no-control-plane"
	NoMajority     Kind = "etcd-no-majority"
	EtcdFull       Kind = "etcd-full"
	Degraded       Kind = "etcd-degraded"
	Leaderless     Kind = "etcd-no-leader"
	Silent         Kind = "silent"
	AgentStopped   Kind = "agent-stopped"
	Directory      Kind = "directory"
	Routers        Kind = "routers"
	LinkAddresses  Kind = "link-addresses"
	Firewall       Kind = "firewall"
	Stuck          Kind = "stuck"
)

// Codes that are more specific than their kind.
const (
	codeClockSkew            member.Code = "clock-skew"
	codeDirectoryNoMajority  member.Code = "directory-no-majority"
	codeDirectoryUnavailable member.Code = "directory-unavailable"
	codeAllRoutersDown       member.Code = "all-routers-down"
	codeRouterDown           member.Code = "router-down"
	codeSessionDown          member.Code = "router-sessions" // the same as the check's
	codeStopped              member.Code = "stopped"
)

// diagnosis is one on its way.
type diagnosis struct {
	causes    []Cause
	explained map[string]bool // servers that have a cause from which all else on them may follow
	down      bool            // so has the whole of Kubernetes
}

// Of names the causes. Servers that did not answer have no time; listed says that the directory did.
func Of(servers []member.Status, listed bool) []Cause {
	d := &diagnosis{explained: map[string]bool{}}
	servers = where(servers, func(s member.Status) bool {
		return s.Name != "" && s.HasAgent()
	})
	planes := where(servers, func(s member.Status) bool { return s.Role == member.ControlPlane })
	others := where(servers, func(s member.Status) bool { return s.Role != member.ControlPlane })
	if d.checks(servers, "link"); len(d.causes) > 0 && len(where(servers, answers)) == 1 || d.alone(servers) {
		return d.causes // this server knows nothing of the others
	}
	d.doubles(servers)
	d.machines(planes)
	d.clocks(servers)
	restoring := false
	for _, s := range where(servers, func(s member.Status) bool { return s.States().Restoring }) {
		restoring = restoring || s.Role != member.Worker
		d.add(Restore, []member.Status{s}, s.Name+": "+s.Restore)
	}
	silent := where(planes, func(s member.Status) bool { return !answers(s) })
	if d.down = restoring; !restoring && len(planes) > 0 { // else the rest follows from it
		d.controlPlane(planes, silent)
		d.silent(servers)
	}
	d.machines(others)
	if !d.down {
		d.checks(planes, "api-server")
	}
	d.checks(servers, "speaker", "link-unit")
	d.routers(servers)
	addresses := linkAddresses(servers)
	if before := len(d.causes); !restoring && len(silent) < len(planes) {
		if d.checks(planes, "directory"); !listed && len(d.causes) == before {
			d.directory(planes, silent)
		}
	}
	d.link(servers, addresses)
	d.checks(servers, "default-route", "forwarding", "connection-table", "endpoint-hosts")
	if !d.down {
		d.checks(servers, "controller-manager", "scheduler", "system-pod", "pod-network", "kube-proxy")
		d.dnsPods(planes)
	}
	if len(d.causes) == 0 && slices.ContainsFunc(planes, func(s member.Status) bool { return s.Phase == member.Ready && !busy(s) }) {
		d.checks(servers, "endpoint")
	}
	d.localEndpoint(servers, planes)
	if !restoring {
		d.probes(servers)
	}
	d.rest(servers)
	d.quota(planes)
	d.linkServices(servers, addresses)
	return d.causes
}

// Explains says that one of the causes is about a server.
func Explains(causes []Cause, server string) bool {
	return slices.ContainsFunc(causes, func(c Cause) bool { return slices.Contains(c.Servers, server) })
}

// leavesRest are kinds that are about one part of a server, so its other faults are named, too.
var leavesRest = []Kind{Routers, LinkAddresses, Directory, Firewall, "speaker", "link-unit", "controller-manager", "scheduler", "network-policy", "pod-dns", "dns", "metadata", "endpoint-balancer", ClusterDNS, KubeletPath, LoadBalancer}

// add records a cause whose code is its kind.
func (d *diagnosis) add(k Kind, about []member.Status, text string) {
	d.addCoded(k, member.Code(k), about, text)
}

func (d *diagnosis) addCoded(k Kind, code member.Code, about []member.Status, text string) {
	c := Cause{Kind: k, Text: text, Code: code, Runbook: code.Runbook()}
	for _, s := range about {
		c.Servers = append(c.Servers, s.Name)
		d.explained[s.Name] = d.explained[s.Name] || !slices.Contains(leavesRest, k)
	}
	d.causes = append(d.causes, c)
}

func where(servers []member.Status, is func(member.Status) bool) []member.Status {
	return slices.DeleteFunc(slices.Clone(servers), func(s member.Status) bool { return !is(s) })
}

func answers(s member.Status) bool { return !s.Time.IsZero() }

// isUp reports whether the kernel of a server responds although its agent does not.
func isUp(s member.Status) bool { return s.AgentStopped || s.AgentSlow }

// names fits into a line, however many they are.
func names(servers []member.Status) string {
	const most = 5
	var all []string
	for _, s := range servers[:min(len(servers), most)] {
		all = append(all, s.Name)
	}
	if len(servers) > most {
		return fmt.Sprintf("%s and %d more", strings.Join(all, ", "), len(servers)-most)
	}
	return strings.Join(all, ", ")
}

func moment(t time.Time) string { return t.UTC().Format("Jan 2 15:04:05 UTC") }

func firstSeen(t time.Time) string { return "(first seen " + moment(t) + ")" }
