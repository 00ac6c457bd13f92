package cluster

import (
	"fmt"
	"io/fs"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

const configMap = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: a}\n"

// TestAddonProblems: each mistake, with its place. The list begins in line 22.
func TestAddonProblems(t *testing.T) {
	sum := strings.Repeat("ab", 32)
	files := map[string]string{
		"cni.yaml": configMap, "two.yaml": "# none\n---\n" + configMap + "---\n" + configMap,
		"list.yaml": "apiVersion: v1\nkind: List\nitems: []\n", "empty.yaml": "# later\n", "chart.yaml": "kind: {{ .Values.kind }}\n", "if.yaml": "{{- if .Values.on }}\n" + configMap + "{{- end }}\n",
		"indent.yaml": configMap + "---\n" + configMap + "data:\n  a: b\n c: d\n", "values.yaml": "replicas: 3\n",
		"emoji.yaml": configMap + "data: {a: \U0001F469\u200d\U0001F4BB ok}\n",
		"page.html":  "<html></html>\n", "quoted.yaml": configMap + "data: {a: \"b\u2028c\", d: \"e\u00a0f\"}\n",
	}
	read := func(path string) ([]byte, error) {
		text, ok := files[path]
		if !ok {
			return nil, &fs.PathError{Op: "open", Path: path, Err: fs.ErrNotExist}
		}
		return []byte(text), nil
	}
	tests := []struct{ name, addons, want string }{
		{"file", "- {name: cni, file: cni.yaml}", ""},
		{"several documents", "- {name: cni, file: two.yaml}", ""},
		{"a list", "- {name: cni, file: list.yaml}", ""},
		{"on the servers", "- {name: cni, file: /usr/share/muster/cni.yaml}", ""},
		{"url", "- {name: cni, url: 'http://mirror/cni.yaml', sha256: " + sum + "}", ""},
		{"waits", "- {name: cni, file: cni.yaml, timeout: 2m, wait: [{rollout: daemonset/cni, namespace: kube-system}, {condition: Available, of: deployment/x}, {crd: a.b.io}]}", ""},
		{"no name", "- {file: cni.yaml}", "22:7: spec.addons[0].name: is missing (for example name: cni)"},
		{"name", "- {name: c_ni, file: cni.yaml}", `22:14: spec.addons[0].name: "c_ni" is not a valid DNS label (use c-ni)`},
		{"twice", "- {name: cni, file: cni.yaml}\n    - {name: cni, file: list.yaml}", `23:14: spec.addons[1].name: "cni" is already used by element 0 (use cni-2)`},
		{"nothing", "- {name: cni}", "22:7: spec.addons[0]: no manifest source is specified (set spec.addons[0].file: cni.yaml, or set inline, or url and sha256)"},
		{"two sources", "- {name: cni, file: cni.yaml, url: 'http://m/x', sha256: " + sum + "}", "22:7: spec.addons[0]: only one manifest source may be specified (remove spec.addons[0].url, or remove spec.addons[0].file)"},
		{"no digest", "- {name: cni, url: 'http://m/x'}", "22:7: spec.addons[0].sha256: is missing (compute it with `curl -sL http://m/x | sha256sum`; without a checksum, a mirror could run arbitrary code in the cluster)"},
		{"bad digest", "- {name: cni, url: 'http://m/x', sha256: abc}", "22:46: spec.addons[0].sha256: \"abc\" is not a valid sha256: must be 64 lower-case hex digits (compute it with `curl -sL http://m/x | sha256sum`)"},
		{"digest alone", "- {name: cni, file: cni.yaml, sha256: " + sum + "}", "22:43: spec.addons[0].sha256: may only be set together with url (remove it)"},
		{"ftp", "- {name: cni, url: 'ftp://m/x', sha256: " + sum + "}", `22:24: spec.addons[0].url: "ftp://m/x" is not a valid http or https URL (use https://m/x)`},
		{"password", "- {name: cni, url: 'http://u:p@m/x', sha256: " + sum + "}", "22:24: spec.addons[0].url: must not contain credentials, because user-data is not confidential (use http://m/x; serve the file without authentication, because its sha256 is verified)"},
		{"file is missing", "- {name: cni, file: cilium.yaml}", "22:25: spec.addons[0].file: cannot read the file: open cilium.yaml: file does not exist (use a path relative to the cluster file)"},
		{"file is empty", "- {name: cni, file: empty.yaml}", "22:25: spec.addons[0].file: contains no objects (add Kubernetes objects, separated by `---`)"},
		{"a template", "- {name: cni, file: chart.yaml}", `22:25: spec.addons[0].file: document 1 is not a Kubernetes object: line 1: cannot unmarshal !!map into string (render templates first; for details, run kubectl apply --dry-run=client -f FILE)`},
		{"lines of a template", "- {name: cni, file: if.yaml}", "22:25: spec.addons[0].file: line 1 of the manifests: invalid YAML: did not find expected node content (render templates first; for details, run kubectl apply --dry-run=client -f FILE)"},
		{"a wrong indent", "- {name: cni, file: indent.yaml}", "22:25: spec.addons[0].file: line 10 of the manifests: invalid YAML: did not find expected key (check the indentation, quotes and colons of this line and the previous line)"},
		{"joined emoji without quotes", "- {name: cni, file: emoji.yaml}", ""},
		{"a page", "- {name: cni, file: page.html}", `22:25: spec.addons[0].file: document 1 is not a Kubernetes object: expected a mapping, got "<html></html>" (render templates first; for details, run kubectl apply --dry-run=client -f FILE)`},
		{"an end of a line for YAML alone", "- {name: cni, file: quoted.yaml}", "22:25: spec.addons[0].file: line 4 of the manifests: unexpected invisible character (U+2028), possibly copied from a web page (remove it)"},
		{"values", "- {name: cni, file: values.yaml}", `22:25: spec.addons[0].file: document 1 is not a Kubernetes object: apiVersion "", kind "", metadata.name "" (give every object an apiVersion, a kind and a metadata.name)`},
		{"inline", "- {name: cni, inline: 'kind: Pod'}", `22:27: spec.addons[0].inline: document 1 is not a Kubernetes object: apiVersion "", kind "Pod", metadata.name "" (give every object an apiVersion, a kind and a metadata.name)`},
		{"wait for nothing", "- {name: cni, file: cni.yaml, wait: [{namespace: x}]}", "22:42: spec.addons[0].wait[0]: has 0 conditions, expected exactly one (remove it, or give each element either rollout, condition with of, or crd)"},
		{"wait for two", "- {name: cni, file: cni.yaml, wait: [{crd: a.b, rollout: daemonset/x}]}", "22:42: spec.addons[0].wait[0]: has 2 conditions, expected exactly one (remove it, or give each element either rollout, condition with of, or crd)"},
		{"rollout of a pod", "- {name: cni, file: cni.yaml, wait: [{rollout: pod/x}]}", `22:52: spec.addons[0].wait[0].rollout: "pod/x" must have the form deployment/NAME, daemonset/NAME or statefulset/NAME (for example daemonset/calico-node)`},
		{"condition of nothing", "- {name: cni, file: cni.yaml, wait: [{condition: Available}]}", `22:42: spec.addons[0].wait[0].of: "" must have the form KIND/NAME (for example deployment/tigera-operator)`},
		{"of without condition", "- {name: cni, file: cni.yaml, wait: [{of: deployment/x}]}", "22:42: spec.addons[0].wait[0].condition: is missing (for example condition: Available)"},
		{"CRD in a namespace", "- {name: cni, file: cni.yaml, wait: [{crd: a.b, namespace: x}]}", "22:64: spec.addons[0].wait[0].namespace: CRDs are not namespaced (remove it)"},
		{"CRD", "- {name: cni, file: cni.yaml, wait: [{crd: ippools}]}", `22:48: spec.addons[0].wait[0].crd: "ippools" is not a valid CRD name (for example ippools.crd.projectcalico.org)`},
		{"timeout", "- {name: cni, file: cni.yaml, timeout: 0s}", "22:44: spec.addons[0].timeout: invalid timeout 0s: must be at least 1s (use 1s, or remove it for the default of 5m)"},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			_, problems := parseBesideAndFollow(t, []byte(good+"  addons:\n    "+tt.addons+"\n"), Beside{Read: read})
			var got []string
			for _, p := range problems {
				got = append(got, strings.TrimPrefix(p.String(), "c.yaml:"))
			}
			if diff := cmp.Diff(tt.want, strings.Join(got, "\n")); diff != "" {
				t.Errorf("(-want +got)\n%s", diff)
			}
		})
	}
}

// TestAddonsAreEmbedded: what lies on a server needs no other file, and a file that
// was not embedded is refused there.
func TestAddonsAreEmbedded(t *testing.T) {
	text := good + "  addons:\n    - {name: cni, file: cni.yaml}\n"
	c, problems := parseBesideAndFollow(t, []byte(text), Beside{Read: func(string) ([]byte, error) { return []byte(configMap), nil }})
	if len(problems) > 0 {
		t.Fatal(problems)
	}
	c.Secret = Secret(strings.Repeat("A", 43) + "=")
	data, err := Marshal(c)
	if err != nil {
		t.Fatal(err)
	}
	back, problems := ParseServer("cluster.yaml", data)
	if len(problems) > 0 {
		t.Fatalf("%v\n%s", problems, data)
	}
	if diff := cmp.Diff([]Addon{{Name: "cni", Inline: configMap}}, back.Spec.Addons); diff != "" {
		t.Errorf("(-want +got)\n%s", diff)
	}
	if _, problems = Parse("c.yaml", []byte(text)); !strings.Contains(fmt.Sprint(problems), "is relative to the original cluster file") {
		t.Errorf("a file that is not embedded: %v", problems)
	}
}
