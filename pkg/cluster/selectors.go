package cluster

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// byShortName indexes names, so that a server is compared only with those that can match it.
func byShortName(names []string) map[string][]string {
	alike := map[string][]string{}
	for _, name := range names {
		short := shortName(nodeName(name))
		alike[short] = append(alike[short], name)
	}
	return alike
}

// eligibility returns the paths of the servers that can become control planes, and whether the
// file has enough information to decide that.
func (v *validator) eligibility(known knownServers) (eligible map[string]bool, decided bool) {
	e := v.Spec.Servers.Eligible
	if !known.allNames || e.Tag != "" && !known.allTags {
		return nil, false
	}
	eligible, listed := map[string]bool{}, byShortName(e.List)
	for _, s := range known.list {
		node := nodeName(s.Hostname)
		var ok bool
		if len(e.List) > 0 {
			ok = lists(listed[shortName(node)], node)
		} else {
			ok, _ = e.Selects(node, s.Tags) // the pattern is valid
		}
		if ok {
			eligible[s.path] = true
		}
	}
	return eligible, true
}

// eligibleServers checks servers.eligible against the servers' names and tags.
func (v *validator) eligibleServers(known knownServers) {
	const at = "spec.servers.eligible"
	eligible, decided := v.eligibility(known)
	if !decided || v.formed {
		return
	}
	if k := v.Spec.Servers.ControlPlanes; len(eligible) < k {
		v.errorf(at, "remove it, or select more servers from spec.static", "selects %s in spec.static, but controlPlanes is %d", count(len(eligible), "server"), k)
		return
	}
	var names []string
	for _, s := range known.list {
		names = append(names, s.Hostname)
	}
	servers := byShortName(names)
	for i, name := range v.Spec.Servers.Eligible.List {
		node := nodeName(name)
		if !slices.ContainsFunc(servers[shortName(node)], func(server string) bool { return lists([]string{node}, nodeName(server)) }) {
			v.warnf(index(at+".list", i), "remove it", "%q matches no server in spec.static", abbreviate(name))
		}
	}
}

// knownElectors checks electors where hardware IDs are derived from the IDs in spec.static.
func (v *validator) knownElectors(known knownServers) {
	const at = "spec.servers.electors"
	if v.formed || !known.allNames || v.Spec.Identity.Source != "metadata" {
		return
	}
	ids := map[string]bool{}
	for _, s := range known.list {
		if s.ID == "" {
			return
		}
		ids[hardwareID("metadata", s.ID)] = true
	}
	electors := v.Spec.Servers.Electors
	var unknown []int
	for i, id := range electors {
		if !ids[id] {
			unknown = append(unknown, i)
		}
	}
	if len(unknown) > 0 && len(unknown) == len(electors) {
		v.errorf(at, "remove it; all servers then vote", "no elector is a server in spec.static, so the cluster cannot form; with identity.source: metadata, the hardware ID of %s is %s", known.list[0].name(), hardwareID("metadata", known.list[0].ID))
		return
	}
	for _, i := range unknown {
		v.warnf(index(at, i), "remove it", "%s is not the hardware ID of any server in spec.static, so it counts as absent in the vote", electors[i])
	}
}

// hardwareID must agree with device.HW, which this package cannot import.
func hardwareID(fact, id string) string {
	sum := sha256.Sum256([]byte("muster hw v1 " + fact + " " + id))
	return hex.EncodeToString(sum[:16])
}

// maxRuleMatches bounds the comparisons of node rules with servers. Patterns cannot be indexed, so
// rules beyond the limit are not checked.
const maxRuleMatches = 200_000

// nodeRuleTargets checks that each node rule selects a server, and that some node stays untainted.
func (v *validator) nodeRuleTargets(known knownServers) {
	eligible, decided := v.eligibility(known)
	decided = decided && !v.formed // roles were assigned by earlier versions of the file
	selects := func(m NodeMatch, s knownServer) bool {
		controlPlane := !decided || eligible[s.path]
		worker := !decided || !eligible[s.path] || len(eligible) > v.Spec.Servers.ControlPlanes
		return controlPlane && m.Selects(s.Hostname, s.Tags, true) || worker && m.Selects(s.Hostname, s.Tags, false)
	}
	// CoreDNS tolerates the control plane taint, so it can run on a node of either role.
	taintedRoles, taintedServers := map[string]bool{}, map[string]bool{}
	taintedRoles["worker"] = !v.formed && v.Spec.Servers.Expect == v.Spec.Servers.ControlPlanes
	budget, reported := maxRuleMatches, false
	servers, taintedWorkers, lastWorker := v.Spec.Servers, 0, ""
	rolesKnown := decided && len(eligible) == servers.ControlPlanes
	for i, r := range v.Spec.Kubernetes.Nodes {
		at, m := index("spec.kubernetes.nodes", i), r.Match
		taint := slices.IndexFunc(r.Taints, func(t NodeTaint) bool { return t.Effect != "PreferNoSchedule" && t.Key != "CriticalAddonsOnly" })
		if taint >= 0 && m.Tag == "" && strings.Trim(m.Hostname, "*") == "" {
			taintedRoles[m.Role] = true
		}
		if budget -= len(known.list); budget >= 0 && known.allNames && (m.Tag == "" || known.allTags) {
			matched := false
			for _, s := range known.list {
				if selects(m, s) {
					matched = true
					if taint >= 0 && m.Role == "" && !taintedServers[s.path] {
						if !eligible[s.path] {
							taintedWorkers++
						}
						taintedServers[s.path] = true
					}
				}
			}
			if !matched {
				v.unmatchedRule(at, m, known, selects)
			}
		}
		if taint >= 0 && lastWorker == "" && (taintedRoles["worker"] || rolesKnown && taintedWorkers == len(known.list)-len(eligible)) {
			lastWorker = index(at+".taints", taint)
		}
		all := taintedRoles[""] || taintedRoles["worker"] && taintedRoles["control-plane"] || known.allNames && len(taintedServers) == len(known.list)
		if taint >= 0 && all && !reported {
			reported = true
			if !m.All { // nodeRules reports that case
				v.warnf(index(at+".taints", taint), "remove it, or match only a subset of the nodes", "leaves no node without a taint, which prevents CoreDNS from running, so pods cannot resolve Service names")
			}
		}
	}
	if lastWorker != "" && !reported && servers.Workloads != WorkloadsAll && servers.Expect > servers.ControlPlanes {
		v.warnf(lastWorker, "set spec.servers.workloads: all, or leave some workers without a taint", "taints the last worker, and control planes run no workloads, so pods without a toleration stay Pending")
	}
}

// unmatchedRule reports a rule that selects no server, and suggests a similar value that does.
func (v *validator) unmatchedRule(at string, m NodeMatch, known knownServers, selects func(NodeMatch, knownServer) bool) {
	const message = "matches no server in spec.static, so the rule's labels and taints are not applied"
	if glob := strings.NewReplacer(".*", "*", `\.`, ".").Replace(m.Hostname); glob != m.Hostname {
		fixed := m
		fixed.Hostname = glob
		if slices.ContainsFunc(known.list, func(s knownServer) bool { return selects(fixed, s) }) {
			v.warnf(at+".match.hostname", "use "+strconv.Quote(glob)+"; hostname is a glob pattern, not a regular expression", "%q %s", abbreviate(m.Hostname), message)
			return
		}
	}
	v.warnf(at+".match", fmt.Sprintf("remove %s, or match a server such as %s", at, known.list[0].name()), "%s", message)
}
