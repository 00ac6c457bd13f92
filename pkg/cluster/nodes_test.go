package cluster

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// What Kubernetes would refuse of labels and taints, or change back, is said by check.
func TestNodeRules(t *testing.T) {
	for rule, want := range map[string]string{
		`{match: {role: worker}, labels: {node-role.kubernetes.io/worker: "", rack: 7}, taints: [{key: example.net/gpu, value: a100, effect: NoExecute}]}`: "",
		`{labels: {a: b}}`: "spec.kubernetes.nodes[0].match: is missing",
		`{match: {all: true, role: worker}, labels: {a: b}}`:                                                               "spec.kubernetes.nodes[0].match.all: cannot be combined with other match keys",
		`{match: {hostname: "gpu-["}, labels: {a: b}}`:                                                                     `spec.kubernetes.nodes[0].match.hostname: "gpu-[" is not a valid pattern`,
		`{match: {hostname: "gpu_*"}, labels: {a: b}}`:                                                                     `spec.kubernetes.nodes[0].match.hostname: "gpu_*" matches no server: node names cannot contain "_"`,
		`{match: {role: leader}, labels: {a: b}}`:                                                                          `spec.kubernetes.nodes[0].match.role: unsupported value "leader"`,
		`{match: {all: true}, labels: {muster.dev/marks: x}}`:                                                              "spec.kubernetes.nodes[0].labels.muster.dev/marks: the prefix muster.dev is reserved for muster",
		`{match: {all: true}}`:                                                                                             "spec.kubernetes.nodes[0]: must set at least one label or taint",
		`{match: {all: true}, labels: {"a b": c}}`:                                                                         `spec.kubernetes.nodes[0].labels.a b: "a b" is not a valid key`,
		`{match: {all: true}, labels: {"Example.net/a": c}}`:                                                               `spec.kubernetes.nodes[0].labels.Example.net/a: "Example.net/a" is not a valid key`,
		`{match: {all: true}, labels: {"a/b/c": d}}`:                                                                       `spec.kubernetes.nodes[0].labels.a/b/c: "a/b/c" is not a valid key`,
		`{match: {all: true}, labels: {a: "b c"}}`:                                                                         `spec.kubernetes.nodes[0].labels.a: "b c" is not a valid label value`,
		`{match: {all: true}, labels: {kubernetes.io/hostname: x}}`:                                                        "spec.kubernetes.nodes[0].labels.kubernetes.io/hostname: is set by the kubelet",
		`{match: {all: true}, labels: {node-role.kubernetes.io/control-plane: ""}}`:                                        "spec.kubernetes.nodes[0].labels.node-role.kubernetes.io/control-plane: is reserved for control plane nodes",
		`{match: {all: true}, taints: [{key: gpu}]}`:                                                                       "spec.kubernetes.nodes[0].taints[0].effect: is missing",
		`{match: {all: true}, taints: [{key: gpu, effect: noschedul}]}`:                                                    `spec.kubernetes.nodes[0].taints[0].effect: unsupported value "noschedul"`,
		`{match: {all: true}, taints: [{key: gpu, value: "a,b", effect: NoSchedule}]}`:                                     `spec.kubernetes.nodes[0].taints[0].value: "a,b" is not a valid taint value`,
		`{match: {all: true}, taints: [{key: gpu, effect: NoSchedule}, {key: gpu, value: x, effect: NoSchedule}]}`:         "spec.kubernetes.nodes[0].taints[1]: duplicate taint gpu with effect NoSchedule",
		`{match: {all: true}, taints: [{key: node.kubernetes.io/not-ready, effect: NoSchedule}]}`:                          "spec.kubernetes.nodes[0].taints[0].key: taint node.kubernetes.io/not-ready is managed by Kubernetes",
		`{match: {role: control-plane}, taints: [{key: node-role.kubernetes.io/control-plane, effect: PreferNoSchedule}]}`: "spec.kubernetes.nodes[0].taints[0].key: is reserved for the control plane taint",
	} {
		c, problems := parseAndFollow(t, []byte(strings.Replace(good, "  kubernetes:\n", "  kubernetes:\n    nodes: ["+rule+"]\n", 1)))
		var got []string
		for _, p := range problems {
			if p.Severity == SeverityError {
				got = append(got, p.Path+": "+p.Message+" ("+p.Hint+")")
			}
		}
		if want == "" && len(got) == 0 {
			data, err := Marshal(c)
			if err != nil {
				t.Fatal(err)
			}
			again, _ := Parse("again.yaml", data)
			if diff := cmp.Diff(c, again, equal); diff != "" {
				t.Errorf("%s: read again (-first +second):\n%s", rule, diff)
			}
		} else if len(got) != 1 || want == "" || !strings.HasPrefix(got[0], want) {
			t.Errorf("%s: %q, expected %q", rule, got, want)
		}
	}
}

// A taint of all nodes keeps CoreDNS away, too.
func TestTaintOfAllNodes(t *testing.T) {
	for effect, want := range map[string]int{"PreferNoSchedule": 0, "NoSchedule": 1, "NoExecute": 1} {
		_, problems := parseAndFollow(t, in("nodes: [{match: {all: true}, taints: [{key: a, effect: "+effect+"}]}]"))
		if len(problems) != want || want > 0 && (problems[0].Severity != SeverityWarning || !strings.Contains(problems[0].Message, "CoreDNS")) {
			t.Errorf("%s: %v", effect, problems)
		}
	}
}
