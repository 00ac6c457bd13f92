package cluster

import (
	"encoding/binary"
	"strings"
	"testing"
	"unicode/utf16"

	"github.com/google/go-cmp/cmp"
	"gopkg.in/yaml.v3"
	"pgregory.net/rapid"
)

// as writes text as UTF-16, behind a mark or without one.
func as(order binary.AppendByteOrder, mark, text string) string {
	var b []byte
	for _, u := range utf16.Encode([]rune(mark + text)) {
		b = order.AppendUint16(b, u)
	}
	return string(b)
}

// saved are ways in which editors, shells and web forms save a text.
var saved = map[string]func(string) string{
	"a mark":                       func(s string) string { return bom + s },
	"Windows":                      func(s string) string { return strings.ReplaceAll(s, "\n", "\r\n") },
	"Windows, twice":               func(s string) string { return strings.ReplaceAll(s, "\n", "\r\r\n") },
	"carriage returns":             func(s string) string { return strings.ReplaceAll(s, "\n", "\r") },
	"Windows with a mark":          func(s string) string { return bom + strings.ReplaceAll(s, "\n", "\r\n") },
	"> of PowerShell":              func(s string) string { return as(binary.LittleEndian, "\ufeff", strings.ReplaceAll(s, "\n", "\r\n")) },
	"UTF-16, other order":          func(s string) string { return as(binary.BigEndian, "\ufeff", s) },
	"UTF-16, no mark":              func(s string) string { return as(binary.LittleEndian, "", s) },
	"UTF-16, other order, no mark": func(s string) string { return as(binary.BigEndian, "", s) },
	"no final newline":             func(s string) string { return strings.TrimSuffix(s, "\n") },
	"blanks at the ends of lines":  func(s string) string { return strings.ReplaceAll(s, "\n", " \t\n") },
}

// TestSaved: a file means the same however it was saved, at most with a warning, and
// so does a lock file and a secret.
func TestSaved(t *testing.T) {
	text := strings.Replace(good, "spec:", "# Köln, 東京 \U0001F468\u200d\U0001F4BB\nspec:", 1)
	want, _ := Parse("c.yaml", []byte(text))
	for name, save := range saved {
		t.Run(name, func(t *testing.T) {
			got, problems := Parse("c.yaml", []byte(save(text)))
			if err := Err(problems); err != nil {
				t.Error(err)
			}
			if diff := cmp.Diff(want, got, equal); diff != "" {
				t.Error(diff)
			}
			if name == "a mark" || strings.HasPrefix(name, "UTF-16") || strings.Contains(name, "Windows") {
				if len(problems) == 0 {
					t.Error("nobody is told that others may not read it")
				}
			}
			secret, err := ParseSecret([]byte(save("# of k8s-bgp\nAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA=\n")))
			if err != nil || len(secret.Reveal()) != 44 {
				t.Errorf("secret: %v", err)
			}
			lock := "apiVersion: muster/v1alpha1\nkind: Lock\nartifacts:\n  - name: kubelet\n    urls: [http://m/kubelet]\n    amd64: {sha256: " + strings.Repeat("ab", 32) + ", size: 1}\n"
			if l, problems := ParseLock("l.yaml", []byte(save(lock))); Err(problems) != nil || len(l.Artifacts) != 1 {
				t.Errorf("lock file: %v", problems)
			}
		})
	}
}

// invisible are characters that come with what is copied from web pages, chats and
// word processors.
var invisible = []string{"\u00a0", "\u0085", "\u2003", "\u200b", "\u200d", "\u2028", "\u2029", "\u202e", "\u202f", "\u2060", "\u3000", "\ufeff", "\u00ad", "\U000e0041", "\U000f0001"}

// TestInvisibleCharacters: in comments and in text they do no harm; between keys and
// values the place is named, and what to do there makes the file good.
func TestInvisibleCharacters(t *testing.T) {
	for _, c := range invisible {
		for where, text := range map[string]string{
			"a line of comment":      strings.Replace(good, "spec:", "# a"+c+"b: \"\nspec:", 1),
			"comment behind a value": strings.Replace(good, "expect: 5", "expect: 5 #"+c+"workers"+c+"too", 1),
			"indented comment":       strings.Replace(good, "  servers:", "  #"+c+"it's\n  servers:", 1),
		} {
			if _, problems := Parse("c.yaml", []byte(text)); len(problems) > 0 {
				t.Errorf("%U in %s: %v", []rune(c), where, problems)
			}
		}
		for where, text := range map[string]string{
			"quotes":  strings.Replace(good, "podSubnets:", "kubelet: {a: \"x"+c+"y\"}\n    podSubnets:", 1),
			"a block": strings.Replace(good, "podSubnets:", "kubelet:\n      a: |-\n        x"+c+"y\n    podSubnets:", 1),
		} {
			got, problems := Parse("c.yaml", []byte(text))
			if err := Err(problems); err != nil || got.Spec.Kubernetes.Kubelet["a"] != "x"+c+"y" {
				t.Errorf("%U in %s: %q, %v", []rune(c), where, got.Spec.Kubernetes.Kubelet["a"], err)
			}
		}
	}
	for _, c := range []string{"\u00a0", "\u200b", "\u3000", "\ufeff", "\u2028"} {
		for _, text := range []string{
			strings.Replace(good, "expect: 5", "expect:"+c+"5", 1), strings.Replace(good, "expect: 5", "expect: 5"+c, 1),
			strings.Replace(good, "    expect: 5", c+"   expect: 5", 1), strings.Replace(good, "expect: 5", "expect"+c+": 5", 1),
		} {
			_, problems := Parse("c.yaml", []byte(text))
			if len(problems) != 1 || problems[0].Line != 9 || !strings.Contains(problems[0].Message, "invisible character") {
				t.Errorf("%U: %v", []rune(c), problems)
				continue
			}
			with := map[string]string{"remove it": "", "replace it with a regular space": " "}[problems[0].Hint]
			if _, problems := Parse("c.yaml", []byte(strings.Replace(text, c, with, 1))); c != "\u2028" && c != "\u200b" && c != "\ufeff" && len(problems) > 0 {
				t.Errorf("%U, replaced by %q: %v", []rune(c), with, problems)
			}
		}
	}
}

// TestServersRead: whatever text is accepted here, is read by servers, those with an
// earlier release too: they refuse every character that nobody sees.
func TestServersRead(t *testing.T) {
	piece := rapid.OneOf(rapid.SampledFrom(append([]string{"\xf6", "\x1b", "\n", " ", "\t", "# ", "'", `"`, `\`, ": ", "- ", "é", "\U0001F468\u200d\U0001F4BB", "---", "{", "%"}, invisible...)), rapid.StringMatching(`[ -~]{1,9}`))
	rapid.Check(t, func(t *rapid.T) {
		text := strings.Join(rapid.SliceOfN(piece, 0, 9).Draw(t, "text"), "")
		comment := strings.ReplaceAll(text, "\n", "\n#")
		manifest := "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: x}\n#" + comment + "\n"
		file := strings.Replace(good, "  network:", "  addons: [{name: x, file: x.yaml}]\n  network:", 1)
		c, problems := ParseBeside("c.yaml", []byte(file), Beside{Read: func(string) ([]byte, error) { return []byte(manifest), nil }})
		if Err(problems) != nil {
			return
		}
		var doc map[string]any // as an earlier agent reads it
		if err := yaml.Unmarshal([]byte(c.Spec.Addons[0].Inline), &doc); err != nil || doc["kind"] != "ConfigMap" || len(doc) != 3 {
			t.Fatalf("%q became %q: %v", manifest, c.Spec.Addons[0].Inline, err)
		}
		c.Secret = "AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA="
		data, err := Marshal(c)
		if err != nil {
			t.Fatal(err)
		}
		if strings.ContainsFunc(string(data), func(r rune) bool { return r != '\n' && unseen(r) }) {
			t.Fatalf("an earlier agent refuses\n%q", data)
		}
		got, problems := ParseServer("c.yaml", data)
		if err := Err(problems); err != nil {
			t.Fatalf("%v\n%s", err, data)
		}
		if diff := cmp.Diff(c, got, equal); diff != "" {
			t.Fatal(diff)
		}
	})
}

// TestWhatServersRefuse is said of the operator's file, at its place there.
func TestWhatServersRefuse(t *testing.T) {
	file := strings.Replace(good, "  network:", "  addons:\n    - name: x\n      file: x.yaml\n  network:", 1)
	secret := "apiVersion: v1\nkind: Secret\nmetadata: {name: tls}\nstringData: {key: \"-----BEGIN PRIVATE KEY-----\"}\n"
	for name, row := range map[string]struct{ manifest, want string }{
		"too large":     {"apiVersion: v1\nkind: ConfigMap\nmetadata: {name: x}\n" + strings.Repeat("# some comment\n", 80_000), "c.yaml:20:13: spec.addons[0].file: the cluster file and the files it includes total "},
		"a private key": {secret, "c.yaml:20:13: spec.addons[0].file: contains a private key"},
	} {
		_, problems := ParseBeside("c.yaml", []byte(file), Beside{Read: func(string) ([]byte, error) { return []byte(row.manifest), nil }})
		if len(problems) != 1 || !strings.HasPrefix(problems[0].String(), row.want) {
			t.Errorf("%s: %v", name, problems)
		}
	}
}

// TestOtherDocuments: a document of another kind gets one sentence.
func TestOtherDocuments(t *testing.T) {
	for text, want := range map[string]string{
		"apiVersion: kubeadm.k8s.io/v1beta4\nkind: InitConfiguration\n---\napiVersion: kubeadm.k8s.io/v1beta4\nkind: ClusterConfiguration\n": "a kubeadm configuration (InitConfiguration",
		"apiVersion: cluster.x-k8s.io/v1beta2\nkind: Cluster\nmetadata: {name: x}\nspec: {clusterNetwork: {}}\n":                             "a Cluster API object (Cluster",
		"apiVersion: controlplane.cluster.x-k8s.io/v1beta2\nkind: KubeadmControlPlane\n":                                                     "a Cluster API object (KubeadmControlPlane",
		"apiVersion: muster/v1alpha1\nkind: Lock\nartifacts: []\n":                                                                           "a lock file",
		"apiVersion: apps/v1\nkind: Deployment\nmetadata: {name: x}\nspec: {replicas: 1}\n":                                                  "a manifest for another tool (Deployment in apps/v1)",
		"apiVersion: v1\nkind: Config\nclusters: []\n":                                                                                       "a kubeconfig",
		"kind: Deployment\nmetadata: {name: x}\nspec: {replicas: 1}\n":                                                                       "a manifest for another tool (Deployment)",
		"services:\n  web: {image: nginx}\nsecrets: {x: {file: y}}\n":                                                                        "a Compose file",
		"{\n\t\"id\": \"1\",\n\t\"hostname\": \"cp1\",\n\t\"plan\": \"m3\"\n}\n":                                                             "instance metadata",
		"{\"ignition\": {\"version\": \"3.4.0\"}}\n":                                                                                         "user-data in Ignition format",
		"<html>\n<head><meta content=\"0; url=/login\"></head>\n<body>Sign in: here</body>\n</html>\n":                                       "text",
		"set -e\necho \"a: b\"\n":    "text",
		"machine: {}\ncluster: {}\n": "a Talos machine configuration",
		"fruit: apple\n":             "a document with the keys fruit",
	} {
		_, problems := Parse("c.yaml", []byte(text))
		if len(problems) != 1 || !strings.Contains(problems[0].Message, "this is "+want) || !strings.HasSuffix(problems[0].Message, ", not a cluster file") {
			t.Errorf("%s\n%v", text, problems)
		}
	}
	// What is meant as a cluster file is checked as one.
	for _, head := range []string{"", "apiVersion: muster/v1\nkind: Cluster\n", "apiVersion: v1alpha1\nkind: Cluster\n", "apiVersion: muster.io/v1\nkind: Muster\n"} {
		_, problems := Parse("c.yaml", []byte(head+good[strings.Index(good, "metadata:"):]))
		if len(problems) == 0 || strings.Contains(problems[0].Message, "this is") || strings.Contains(problems[0].Message, "invalid YAML") {
			t.Errorf("%q: %v", head, problems)
		}
	}
}

// TestWordsOfYAML11: in what is passed on, a word means what it means to Kubernetes,
// whose own files are of YAML 1.1.
func TestWordsOfYAML11(t *testing.T) {
	c, problems := Parse("c.yaml", []byte(strings.Replace(good, "podSubnets:", `kubelet: {failSwapOn: no, a: On, b: "no", c: [yes, 'yes'], d: nothing}`+"\n    podSubnets:", 1)))
	want := map[string]any{"failSwapOn": false, "a": true, "b": "no", "c": []any{true, "yes"}, "d": "nothing"}
	if diff := cmp.Diff(want, c.Spec.Kubernetes.Kubelet); diff != "" || Err(problems) != nil {
		t.Errorf("%v (-want +got):\n%s", problems, diff)
	}
}

// The line is not read again for each odd byte in it.
func TestLongLineThatIsNoText(t *testing.T) {
	const n = 5000
	masked, m := mask([]byte("a" + strings.Repeat("\xe9", n) + " #\xe9"))
	var wrong []odd
	if allocations := testing.AllocsPerRun(1, func() { wrong = m.misled(masked) }); len(wrong) != n || allocations > n/10 {
		t.Errorf("%d of %d bytes found, with %v allocations", len(wrong), n, allocations)
	}
}
