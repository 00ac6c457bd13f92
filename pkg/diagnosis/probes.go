package diagnosis

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/mustermetal/muster/pkg/member"
)

// Kinds of problems that the probes of the data path find.
const (
	PodTraffic   Kind = "pod-traffic"
	ProbePod     Kind = "probe-pod"
	ClusterIP    Kind = "cluster-ip"
	ClusterDNS   Kind = "cluster-dns"
	DNSPods      Kind = "cluster-dns-pods"
	KubeletPath  Kind = "kubelet-path"
	LoadBalancer Kind = "load-balancer"
)

// upkeepPatience is how long a probe may fail on a server that is restarting its components.
const upkeepPatience = 2 * time.Minute

// result is a probe result and the server that reported it.
type result struct {
	member.Probe
	from string
}

// dataPath diagnoses failing probes. It considers only servers for which no cause is known yet.
type dataPath struct {
	*diagnosis
	servers []member.Status
	byName  map[string]member.Status
}

// probes reports failing paths from the bottom up, because Services depend on the pod network.
func (d *diagnosis) probes(servers []member.Status) {
	p := dataPath{d, where(servers, answers), map[string]member.Status{}}
	for _, s := range p.servers {
		p.byName[s.Name] = s
	}
	p.missingPods()
	p.podTraffic()
	if d.down {
		return // the remaining paths end at an API server, or are configured through one
	}
	p.service(member.PathClusterIP, ClusterIP, "the cluster IP", "Pods there cannot use Services or the Kubernetes API.",
		"Check kube-proxy with kubectl -n kube-system logs -l k8s-app=kube-proxy, and allow traffic from pods to TCP port 6443 on the control planes.")
	if !d.found(DNSPods) {
		p.service(member.PathDNS, ClusterDNS, "the cluster DNS", "Name lookups in pods fail or time out.",
			"Check CoreDNS with kubectl -n kube-system get pods -l k8s-app=kube-dns -o wide, and look for a NetworkPolicy or firewall rule that blocks port 53.")
	}
	p.kubelets()
	p.loadBalancers()
}

// ProbeFault returns a failed check if the probes blame this server. The servers whose probes merely
// cannot reach it are not at fault.
func ProbeFault(causes []Cause, server string) (member.Check, bool) {
	for _, c := range causes {
		if slices.Contains([]Kind{PodTraffic, ProbePod, ClusterIP, ClusterDNS, KubeletPath, LoadBalancer}, c.Kind) && slices.Contains(c.Servers, server) {
			return member.Check{Name: "probes", State: member.CheckFail, Text: "probes are failing", Code: c.Code, Runbook: c.Runbook}, true
		}
	}
	return member.Check{}, false
}

// dnsPods reports a check that every control plane runs, but that is about the whole cluster.
func (d *diagnosis) dnsPods(planes []member.Status) {
	for _, s := range planes {
		if c, fails := failing(s, string(DNSPods)); fails && !busy(s) {
			d.add(DNSPods, nil, fmt.Sprintf("All servers: %s %s. %s", c.Text, firstSeen(c.Since), c.Remedy))
			return
		}
	}
}

func (d *diagnosis) found(k Kind) bool {
	return slices.ContainsFunc(d.causes, func(c Cause) bool { return c.Kind == k })
}

func probesOf(s member.Status) member.Probes {
	if s.Health == nil || s.Health.Probes == nil {
		return member.Probes{}
	}
	return *s.Health.Probes
}

// results returns the working and the failing results for a path.
func (p dataPath) results(path member.Path) (working, failing []result) {
	toServer := path == member.PathPod || path == member.PathKubelet
	for _, s := range p.servers {
		for _, r := range probesOf(s).Results {
			switch {
			case r.Path != path || r.Skipped:
			case r.Failure == "":
				working = append(working, result{r, s.Name})
			case cutOff(r) && probesOf(p.byName[r.To]).State != member.ProbesRunning:
				// A server that is joining may not be in every firewall's allowlist yet.
			case p.counts(s.Name, r.Since, s.Time) && (!toServer || p.counts(r.To, r.Since, s.Time)):
				failing = append(failing, result{r, s.Name})
			}
		}
	}
	return working, failing
}

// counts reports whether a failure that involves the named server still needs a diagnosis.
func (p dataPath) counts(name string, since, now time.Time) bool {
	s, responds := p.byName[name]
	return responds && !p.explained[name] && (!busy(s) || now.Sub(since) > upkeepPatience)
}

func (p dataPath) missingPods() {
	hit := where(p.servers, func(s member.Status) bool {
		return probesOf(s).State == member.ProbesNoPod && p.counts(s.Name, probesOf(s).Since, s.Time)
	})
	if len(hit) == 0 {
		return
	}
	first := probesOf(hit[0])
	p.report(ProbePod, hit, hit, []result{{Probe: member.Probe{Path: member.PathPod, Since: first.Since}}},
		fmt.Sprintf("%s: the probe pod is not running%s", names(hit), detail(first.Detail)), "Other pods probably cannot start there either.",
		fmt.Sprintf("Run kubectl -n kube-system describe pod muster-probe-%s, and see journalctl -u kubelet on that server.", hit[0].Name))
}

// service reports the servers whose pods cannot use a Service of the cluster itself.
func (p dataPath) service(path member.Path, kind Kind, what, effect, remedy string) {
	working, failing := p.results(path)
	if path == member.PathDNS && len(working) > 0 && p.found(PodTraffic) {
		return // CoreDNS works, and its pods are behind the failing path
	}
	if failing = p.withoutBackendFaults(path, failing); len(failing) == 0 {
		return
	}
	hit, first := p.senders(failing), failing[0]
	verb := map[member.Failure]string{member.Rejected: "are rejected by", member.BadAnswer: "get errors from"}[first.Failure]
	requests := "requests"
	if affected(failing) == member.OnlySome {
		requests = "some requests"
	}
	p.report(kind, hit, hit, failing,
		fmt.Sprintf("%s: %s from pods %s %s %s%s", p.label(hit), requests, cmp.Or(verb, "get no reply from"), what, first.Address, detail(first.Detail)), effect, remedy)
}

// withoutBackendFaults drops the failures that can follow from a server that has a known problem or is
// restarting its components, because it may run one of the Service's backends.
func (p dataPath) withoutBackendFaults(path member.Path, failing []result) []result {
	if len(failing) == 0 {
		return nil
	}
	first := slices.MinFunc(failing, func(a, b result) int { return a.Since.Compare(b.Since) })
	excused := func(s member.Status) bool { return !p.counts(s.Name, first.Since, p.byName[first.from].Time) }
	planes := where(p.servers, func(s member.Status) bool { return s.Role == member.ControlPlane })
	switch {
	case path == member.PathClusterIP && len(planes) > 0 && len(where(planes, excused)) == len(planes):
		return nil // its backends are the API servers
	case slices.ContainsFunc(p.servers, excused) || slices.Contains(slices.Collect(maps.Values(p.explained)), true):
		return slices.DeleteFunc(failing, func(r result) bool { return r.Only == member.OnlySome })
	}
	return failing
}

func (p dataPath) kubelets() {
	_, failing := p.results(member.PathKubelet)
	if len(failing) == 0 {
		return
	}
	from, to := p.senders(failing), p.selected(failing, func(r result) string { return r.To })
	const effect = "kubectl logs, exec and port-forward fail for pods on "
	remedy := "Allow TCP port 10250 from the control planes to the nodes."
	if failing[0].Failure == member.BadAnswer {
		remedy = "Check the kubelet's serving certificate and authorisation settings, and the API server's --kubelet flags."
	}
	if len(from) == 1 && len(to) > 1 {
		p.report(KubeletPath, from, from, failing, fmt.Sprintf("%s: the API server cannot reach the kubelets on %s%s", from[0].Name, names(to), detail(failing[0].Detail)), effect+"those nodes.", remedy)
		return
	}
	p.report(KubeletPath, to, slices.Concat(to, from), failing,
		fmt.Sprintf("%s: the kubelet cannot be reached by the API server on %s%s", p.label(to), names(from), detail(failing[0].Detail)), effect+names(to)+".", remedy)
}

func (p dataPath) loadBalancers() {
	_, failing := p.results(member.PathLoadBalancer)
	if len(failing) == 0 {
		return
	}
	hit, first := p.senders(failing), failing[0]
	p.report(LoadBalancer, hit, hit, failing,
		fmt.Sprintf("%s: the LoadBalancer address %s of Service %s does not reach the Service's pods%s", p.label(hit), first.Address, printable(first.To), detail(first.Detail)),
		"Clients that are routed there get no response.", "Check kube-proxy and the firewall rules on "+hit[0].Name+".")
}

// report records a cause for the culprits. If one of the suspects has a finding that can explain the
// failures, the finding and its remedy replace the general remedy.
func (p dataPath) report(kind Kind, culprits, suspects []member.Status, failing []result, fact, effect, remedy string) {
	since := slices.MinFunc(failing, func(a, b result) int { return a.Since.Compare(b.Since) }).Since
	code, text := member.Code(kind), fmt.Sprintf("%s %s.", fact, firstSeen(since))
	switch f, on := fittingFinding(suspects, failing[0].Path, affected(failing)); {
	case len(on) == 0:
	case f.Uncertain:
		remedy = printable(f.Remedy) + " Otherwise: " + remedy
		text += fmt.Sprintf(" Possible cause on %s: %s.", names(on), printable(f.Text))
	default:
		code, remedy = f.Code, printable(f.Remedy)
		text += fmt.Sprintf(" Cause on %s: %s.", names(on), printable(f.Text))
	}
	p.addCoded(kind, code, culprits, text+" "+effect+" "+remedy)
}

// fittingFinding returns the most certain finding that fits a failure, and the servers that report it.
func fittingFinding(suspects []member.Status, path member.Path, only member.Affected) (best member.Finding, on []member.Status) {
	for _, s := range suspects {
		for _, f := range probesOf(s).Findings {
			switch {
			case !slices.Contains(f.Paths, path) || f.Only != "" && f.Only != only:
			case len(on) == 0 || best.Uncertain && !f.Uncertain:
				best, on = f, []member.Status{s}
			case f.Text == best.Text && !slices.ContainsFunc(on, func(o member.Status) bool { return o.Name == s.Name }):
				on = append(on, s)
			}
		}
	}
	return best, on
}

// affected returns the part of the traffic that most of the results name.
func affected(failing []result) member.Affected {
	count := map[member.Affected]int{}
	for _, r := range failing {
		if count[r.Only]++; 2*count[r.Only] > len(failing) {
			return r.Only
		}
	}
	return ""
}

func (p dataPath) senders(results []result) []member.Status {
	return p.selected(results, func(r result) string { return r.from })
}

func (p dataPath) selected(results []result, name func(result) string) []member.Status {
	set := map[string]bool{}
	for _, r := range results {
		set[name(r)] = true
	}
	return where(p.servers, func(s member.Status) bool { return set[s.Name] })
}

// label names servers at the start of a message.
func (p dataPath) label(hit []member.Status) string {
	if len(hit) > 2 && len(hit) == len(p.servers) {
		return "All servers"
	}
	return names(hit)
}

func detail(text string) string {
	if text == "" {
		return ""
	}
	return ": " + printable(text)
}

// printable makes another server's text safe to print on one line.
func printable(text string) string {
	const longest = 400
	runes := []rune(strings.Map(func(r rune) rune {
		if unicode.IsPrint(r) {
			return r
		}
		return ' '
	}, text))
	if len(runes) > longest {
		return string(runes[:longest]) + "..."
	}
	return string(runes)
}
