package cluster

import (
	"path"
	"regexp"
	"slices"
	"strings"
)

// Which nodes carry ordinary pods: Servers.Workloads.
const (
	WorkloadsWorkers = "workers"
	WorkloadsAll     = "all"
)

// NodeRule assigns labels and taints to nodes before workloads are scheduled on them. If
// several rules set the same label, or a taint with the same key and effect, the last rule
// takes precedence. `bootstrap apply` updates existing nodes. muster only removes labels and
// taints that it set, and preserves changes made with kubectl.
type NodeRule struct {
	Match NodeMatch `yaml:"match"`
	// Labels are the labels to set. Any valid prefix is allowed, including prefixes that a kubelet
	// cannot set on its own node, as in node-role.kubernetes.io/gpu.
	Labels map[string]string `yaml:"labels,omitempty" text:"any" example:"{rack: \"7\"}"`
	// Taints are the taints to set. They repel pods that do not tolerate them. A taint can also be
	// written as for kubectl: dedicated=gpu:NoSchedule.
	Taints []NodeTaint `yaml:"taints,omitempty"`
}

// NodeMatch selects nodes. If several fields are set, all of them must match.
type NodeMatch struct {
	// Hostname is a glob pattern for node names, as in servers.eligible.
	Hostname string `yaml:"hostname,omitempty" example:"gpu-*"`
	// Tag matches a complete metadata tag, such as gpu or rack=7. Each server reports its own
	// tags.
	Tag string `yaml:"tag,omitempty" example:"rack=7"`
	// Role matches the server's role in the cluster.
	Role string `yaml:"role,omitempty" allowed:"control-plane worker"`
	// All matches every node.
	All bool `yaml:"all,omitempty"`
}

// NodeTaint is a Kubernetes node taint.
type NodeTaint struct {
	// Key is the taint key, such as gpu or example.net/gpu.
	Key string `yaml:"key" required:"true" example:"gpu"`
	// Value is the taint value, which a toleration can require.
	Value string `yaml:"value,omitempty" example:"a100"`
	// Effect is the effect on pods that do not tolerate the taint. NoExecute also evicts pods that
	// are already running on the node.
	Effect string `yaml:"effect" required:"true" allowed:"NoSchedule PreferNoSchedule NoExecute"`
}

// Selects says whether a node is meant.
func (m NodeMatch) Selects(node string, tags []string, controlPlane bool) bool {
	if m.Hostname != "" {
		if ok, err := (Eligible{Hostname: m.Hostname}).Selects(node, nil); err != nil || !ok {
			return false
		}
	}
	return (m.Tag == "" || slices.Contains(tags, m.Tag)) && (m.Role == "" || (m.Role == "control-plane") == controlPlane)
}

// nodeWord is the name behind the prefix of a label or taint, and a value that is not empty.
var nodeWord = regexp.MustCompile(`^[A-Za-z0-9]([A-Za-z0-9_.-]{0,61}[A-Za-z0-9])?$`)

// nodeRules checks what Kubernetes would refuse when the node is there, and what it would
// change back.
func (v *validator) nodeRules() {
	const at = "spec.kubernetes.nodes"
	for i, r := range v.Spec.Kubernetes.Nodes {
		p := index(at, i)
		v.nodeMatch(p+".match", r.Match)
		if len(r.Labels) == 0 && len(r.Taints) == 0 && v.fine(p, p+".labels", p+".taints") {
			v.errorf(p, "remove it, or give it labels or taints", "must set at least one label or taint")
		}
		for _, key := range sortedKeys(r.Labels) {
			v.nodeLabel(p+".labels."+key, key, r.Labels[key])
		}
		taints := map[[2]string]bool{}
		for j, t := range r.Taints {
			v.nodeTaint(index(p+".taints", j), t)
			if r.Match.All && (t.Effect == "NoSchedule" || t.Effect == "NoExecute") {
				v.warnf(index(p+".taints", j), "match only a subset of the nodes", "prevents CoreDNS from running on any node, so pods cannot resolve Service names")
			}
			if taints[[2]string{t.Key, t.Effect}] && t.Key != "" {
				v.errorf(index(p+".taints", j), "keep one of them", "duplicate taint %s with effect %s", abbreviate(t.Key), t.Effect)
			}
			taints[[2]string{t.Key, t.Effect}] = true
		}
	}
}

func (v *validator) nodeMatch(at string, m NodeMatch) {
	const example = "for example match: {all: true}, or {role: worker}, or {tag: gpu}, or {hostname: \"gpu-*\"}"
	_, badPattern := path.Match(m.Hostname, "")
	switch letter := foreign(m.Hostname); {
	case m == NodeMatch{} && v.fine(at, at+".hostname", at+".tag", at+".role", at+".all"):
		v.missing(at, example)
	case m.All && m != NodeMatch{All: true}:
		v.errorf(at+".all", "remove it, or remove the other keys", "cannot be combined with other match keys")
	case badPattern != nil:
		v.errorf(at+".hostname", use(nearPattern(m.Hostname), "for example gpu-* or node-[1-3]"), "%q is not a valid pattern", abbreviate(m.Hostname))
	case letter != "":
		v.errorf(at+".hostname", use(nearPattern(m.Hostname), "for example gpu-* or node-[1-3]"), "%q matches no server: node names cannot contain %q", abbreviate(m.Hostname), letter)
	}
}

// kubeletLabels are set by each kubelet at its start, whatever they were before.
var kubeletLabels = []string{"kubernetes.io/hostname", "kubernetes.io/os", "kubernetes.io/arch", "beta.kubernetes.io/os", "beta.kubernetes.io/arch"}

// controlPlaneRole is the label and the taint that kubeadm gives control planes.
const controlPlaneRole = "node-role.kubernetes.io/control-plane"

func (v *validator) nodeLabel(at, key, value string) {
	v.nodeKey(at, key, "rename it to ")
	switch {
	case slices.Contains(kubeletLabels, key):
		v.errorf(at, "remove it", "is set by the kubelet, which would overwrite your value")
	case key == controlPlaneRole:
		v.errorf(at, "remove it; spec.servers determines which servers become control planes", "is reserved for control plane nodes and is set by kubeadm")
	case value != "" && !nodeWord.MatchString(value):
		v.errorf(at, use(nearWord(value), wordHint), "%q is not a valid label value", abbreviate(value))
	}
}

const wordHint = "remove it, or use at most 63 letters, digits, hyphens, underscores and dots, starting and ending with a letter or digit"

func (v *validator) nodeTaint(at string, t NodeTaint) {
	v.nodeKey(at+".key", t.Key, "use ")
	prefix, _, _ := strings.Cut(t.Key, "/")
	switch {
	case t.Key == controlPlaneRole:
		v.errorf(at+".key", "remove "+at+"; spec.servers.workloads determines whether control planes run workloads", "is reserved for the control plane taint")
	case prefix == "node.kubernetes.io" || prefix == "node.cloudprovider.kubernetes.io":
		v.errorf(at+".key", "remove "+at+", or use a different key", "taint %s is managed by Kubernetes", abbreviate(t.Key))
	case t.Value != "" && !nodeWord.MatchString(t.Value):
		v.errorf(at+".value", use(nearWord(t.Value), wordHint), "%q is not a valid taint value", abbreviate(t.Value))
	}
}

// nodeKey checks the key of a label or taint: a name, and a domain before it or none.
func (v *validator) nodeKey(at, key, verb string) {
	domain, name, prefixed := strings.Cut(key, "/")
	if !prefixed {
		domain, name = "", key
	}
	wrong := prefixed && len(domain) > 253 || key != "" && !nodeWord.MatchString(name)
	for part := range strings.SplitSeq(domain, ".") {
		wrong = wrong || prefixed && !label.MatchString(part)
	}
	if domain == "muster.dev" {
		v.errorf(at, verb+yamlWord(or(nearWord(name), "gpu"))+", or a key with a different prefix", "the prefix %s is reserved for muster", domain)
	}
	if wrong {
		v.errorf(at, verb+yamlWord(or(nearKey(key), "gpu")), "%q is not a valid key: must be at most 63 letters, digits, hyphens, underscores and dots, with an optional DNS subdomain prefix and slash", abbreviate(key))
	}
}
