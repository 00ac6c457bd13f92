package cluster

import (
	"fmt"
	"net/netip"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/mustermetal/muster/pkg/name"
)

// Selects says whether a server with a hostname and tags may become a control
// plane. Rules are held against the name that its node has or will have, whatever
// letters the platform writes it in. Each server judges itself alone and tells the
// others, so that servers of two releases need not judge alike.
func (e Eligible) Selects(hostname string, tags []string) (bool, error) {
	node := nodeName(hostname)
	switch {
	case e.None:
		return false, nil
	case e.Tag != "":
		return slices.ContainsFunc(tags, func(t string) bool {
			return t == e.Tag || t == e.Tag+"=control-plane"
		}), nil
	case e.Hostname != "":
		pattern := strings.ToLower(e.Hostname)
		ok, err := path.Match(pattern, node)
		if err != nil {
			return false, fmt.Errorf("spec.servers.eligible.hostname %q: %w", e.Hostname, err)
		}
		short, _ := path.Match(pattern, shortName(node))
		return ok || short, nil
	case len(e.List) > 0:
		return lists(e.List, node), nil
	}
	return true, nil
}

// lists says whether a list names a node. A name without a domain is the one with a
// domain that begins like it, and the other way round, unless several in the list do.
func lists(list []string, node string) bool {
	var alike []string
	short := shortName(node)
	for _, name := range list {
		if name = strings.TrimSpace(name); len(name) < len(short) || !strings.EqualFold(name[:len(short)], short) {
			continue // cheaper than normalising every name for every server
		}
		if name = nodeName(name); name == node {
			return true
		}
		if shortName(name) == shortName(node) {
			alike = append(alike, name)
		}
	}
	return len(alike) == 1 && (alike[0] == shortName(node) || node == shortName(node))
}

// nodeName is a hostname as the node is called.
func nodeName(hostname string) string {
	return strings.ToLower(strings.TrimSuffix(strings.TrimSpace(hostname), "."))
}

func shortName(node string) string {
	short, _, _ := strings.Cut(node, ".")
	return short
}

// class is a part of a pattern that stands for one of several letters.
var class = regexp.MustCompile(`\[[^]]*\]`)

// foreign is the first letter of a pattern that no node has in its name.
func foreign(pattern string) string {
	for _, r := range class.ReplaceAllString(strings.ToLower(pattern), "") {
		if !strings.ContainsRune(`abcdefghijklmnopqrstuvwxyz0123456789-.*?\`, r) {
			return string(r)
		}
	}
	return ""
}

// nodes says how many nodes a list of servers can name.
func (v *validator) nodes(at string, list []string) int {
	nodes := map[string]bool{}
	for i, hostname := range list {
		node := nodeName(hostname)
		if _, err := netip.ParseAddr(node); err == nil {
			v.warnf(index(at, i), "use the server's hostname", "%s is an IP address, but servers are selected by hostname", node)
		}
		if err := name.CheckNode(node); err == nil || !v.fine(index(at, i)) {
			nodes[node] = true
		} else {
			v.warnf(index(at, i), use(keepIf(isNodeName, nearDomain(hostname)), "use the server's node name"), "%q matches no server: it %v", abbreviate(hostname), err)
		}
	}
	return len(nodes)
}

// enough checks, where all servers are described, that as many as shall be control
// planes may be.
func (v *validator) enough(servers []StaticServer) {
	const at = "spec.servers.eligible"
	e, k := v.Spec.Servers.Eligible, v.Spec.Servers.ControlPlanes
	if v.formed {
		return
	}
	var common []string
	for _, s := range servers {
		if s.Match.All {
			common = s.Tags
		}
	}
	n := 0
	for _, s := range servers {
		tags := s.Tags
		if len(tags) == 0 {
			tags = common
		}
		may, err := e.Selects(s.Hostname, tags)
		if err != nil || s.Hostname != "" && name.CheckNode(nodeName(s.Hostname)) != nil {
			return // the pattern, or the hostname, has a problem of its own
		}
		if may && !s.Match.All {
			n++
		}
	}
	if n < k && k <= v.Spec.Servers.Expect && v.fine("spec.servers.controlPlanes", at, "spec.static") {
		v.errorf(at, tooFewEligible(n), "selects %s in spec.static, but controlPlanes is %d", count(n, "server"), k)
	}
}
