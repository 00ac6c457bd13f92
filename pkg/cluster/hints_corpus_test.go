package cluster

import (
	"cmp"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"io/fs"
	"math/big"
	"os"
	"slices"
	"strings"
	"testing"

	"golang.org/x/crypto/ssh"
	"gopkg.in/yaml.v3"
	"pgregory.net/rapid"

	"github.com/mustermetal/muster/pkg/input"
)

const (
	ownRecipient = "age1lggyhqrw2nlhcxprm67z43rta597azn8gknawjehu9d9dl0jq3yqqvfafg"
	ownSSHKey    = `"ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA"`
)

// readBeside has a password in each *.password, and a manifest in each *.yaml.
func readBeside(name string) ([]byte, error) {
	switch {
	case name == "unreadable":
		return nil, input.ErrTooLarge
	case name == "truncated.pem":
		return []byte(testCA() + "-----BEGIN CERTIFICATE-----\n"), nil
	case name == "huge":
		return make([]byte, addonMax+1), nil
	case name == "large":
		return make([]byte, maxIncluded+1), nil
	case name == "long":
		return []byte(configMap + "#" + strings.Repeat("a", MaxBytes)), nil
	case strings.HasSuffix(name, ".password"):
		return []byte("hunter2\n"), nil
	case strings.HasSuffix(name, ".yaml"):
		return []byte(configMap), nil
	}
	return nil, fs.ErrNotExist
}

func testCA() string {
	key, template := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize)), &x509.Certificate{SerialNumber: big.NewInt(1)}
	der, _ := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}))
}

// edited makes the changes in a line of testdata/mistakes.txt.
func edited(t *testing.T, line string) string {
	t.Helper()
	file := good
	if rest, ok := strings.CutPrefix(line, "static "); ok {
		file, line = threeServers, rest
	}
	line = strings.NewReplacer("SUM", sum, "RECIPIENT", ownRecipient, "SSHKEY", ownSSHKey, "K.", "kubernetes.", "N.", "network.").Replace(line)
	var r remedy
	for edit := range strings.SplitSeq(line, " && ") {
		path, text, set := strings.Cut(edit, ": ")
		path, top := strings.CutPrefix(path, "/")
		if !top {
			path = "spec." + path
		}
		var doc yaml.Node
		if err := yaml.Unmarshal([]byte(text), &doc); err != nil {
			t.Fatalf("%s: %v", line, err)
		} else if set {
			r.changes = append(r.changes, setAt(path, doc.Content[0]))
		} else {
			r.changes = append(r.changes, removeAt(path))
		}
	}
	file, err := r.apply(file)
	if err != nil {
		t.Fatalf("%s: %v", line, err)
	}
	return file
}

func linesOf(t *testing.T, name string) []string {
	data, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	return slices.DeleteFunc(strings.Split(string(data), "\n"), func(line string) bool { return line == "" || line[0] == '#' })
}

type mistakenFile struct{ line, file, hint string }

func mistakes(t *testing.T) (all []mistakenFile) {
	for _, line := range linesOf(t, "testdata/mistakes.txt") {
		edits, hint, _ := strings.Cut(line, " => ")
		all = append(all, mistakenFile{line, edited(t, edits), strings.ReplaceAll(hint, "SUM", sum)})
	}
	return all
}

func validFiles(t *testing.T) (files []string) {
	for _, line := range linesOf(t, "testdata/valid.txt") {
		file := edited(t, line)
		if err := Err(check(file)); err != nil {
			t.Fatalf("%s: %v", line, err)
		}
		files = append(files, file)
	}
	return files
}

var typos = []func(string) string{
	strings.ToUpper,
	func(s string) string { return s + "." },
	func(s string) string { return s + "," },
	func(s string) string { return s + "0" },
	func(s string) string { return s + "/24" },
	func(s string) string { return s + ":8080" },
	func(s string) string { return "https://" + s },
	func(s string) string { return "-" + s },
	func(s string) string { return "“" + s + "”" },
	func(s string) string { return s[:len(s)*3/4] },
	func(s string) string { return s[min(len(s), 1):] },
	func(s string) string { return s[:len(s)/2] + " " + s[len(s)/2:] },
	func(s string) string { return s[:len(s)/2] + "_" + s[len(s)/2:] },
	func(s string) string { return strings.Replace(s, "0", "O", 1) },
	func(s string) string { return strings.Replace(s, ".", ",", 1) },
	func(s string) string { return strings.Replace(s, ".", ".0", 1) },
	func(s string) string { return strings.Replace(s, ".0/", ".7/", 1) },
	func(s string) string { return strings.Split(s, "/")[0] },
	func(s string) string { _, rest, _ := strings.Cut(s, "://"); return rest },
	func(string) string { return "0" },
	func(string) string { return "true" },
}

// mutate makes one mistake: a mistyped, missing, duplicated, swapped or misplaced key or value.
func mutate(t *rapid.T, file string) string {
	var doc yaml.Node
	if err := yaml.Unmarshal([]byte(file), &doc); err != nil {
		t.Fatal(err)
	}
	type slot struct {
		holder  *yaml.Node
		from, i int // the key, if there is one, and the value
	}
	var slots []slot
	var walk func(n *yaml.Node)
	walk = func(n *yaml.Node) {
		for i, child := range n.Content {
			if n.Kind == yaml.SequenceNode {
				slots = append(slots, slot{n, i, i})
			} else if i%2 == 1 {
				slots = append(slots, slot{n, i - 1, i})
			}
			walk(child)
		}
	}
	walk(doc.Content[0])
	// rapid prefers small numbers, which would favour the top of the file.
	pick := func(n int) int { return int(rapid.Uint64().Draw(t, "choice") * 0x9e3779b97f4a7c15 >> 33 % uint64(n)) }
	s, other := slots[pick(len(slots))], slots[pick(len(slots))]
	n, entry := s.holder.Content[s.i], slices.Clone(s.holder.Content[s.from:s.i+1])
	retype := func(n *yaml.Node) { n.Value, n.Tag = strings.ToValidUTF8(typos[pick(len(typos))](n.Value), ""), "" }
	switch kind := pick(12); {
	case kind == 0:
		s.holder.Content = slices.Delete(s.holder.Content, s.from, s.i+1)
	case kind == 1 && Err(check(file)) == nil: // the copy of a misspelt key would be a second mistake that hides behind it
		s.holder.Content = append(s.holder.Content, entry...)
	case kind == 2:
		s.holder.Content[s.i] = sequenceAt(n, n)
	case kind == 3 && s.from < s.i:
		entry[0].Value = cmp.Or(entry[0].Value[1:], "x")
	case kind == 4 && n.Kind == yaml.ScalarNode && s.from < s.i && other.from < other.i:
		s.holder.Content = slices.Delete(s.holder.Content, s.from, s.i+1)
		other.holder.Content = append(other.holder.Content, entry...)
	case kind <= 6 && other.holder.Content[other.i].Kind == yaml.ScalarNode:
		if s.holder.Content[s.i] = other.holder.Content[other.i]; n.Kind == yaml.ScalarNode && kind == 6 {
			other.holder.Content[other.i] = n
		}
	default:
		for len(n.Content) > 0 {
			n = n.Content[len(n.Content)-1]
		}
		if n.Kind == yaml.ScalarNode {
			retype(n)
		}
	}
	data, err := yaml.Marshal(&doc)
	if err != nil {
		t.Fatal(err)
	}
	return string(data)
}

// followTextHints covers the hints about the text of a file. Each row has the mistake, and the
// text after following the hint.
func followTextHints(t *testing.T) {
	const name = "{name: k8s-bgp}"
	for _, row := range []struct{ old, wrong, hint, right string }{
		{"  id:", "\tid:", "indent with spaces", "  id:"},
		{name, "{name: k8s-bgp", "close the bracket", name},
		{"v1.36.3", `"v1.36.3`, "close the quote", `"v1.36.3"`},
		{"kind: Cluster", "```\nkind: Cluster", "remove the lines with", "kind: Cluster"},
		{"kind: Cluster", "kind:\u00a0Cluster", "replace it with a regular space", "kind: Cluster"},
		{"kind: Cluster", "kind: Cluster\x00", "save it as plain text", "kind: Cluster"},
		{"kind: Cluster", "kind: Cluster\n? [a]\n: b", "use the form `key: value`", "kind: Cluster"},
		{"- static:", "– static:", "replace it with - followed by a space", "- static:"},
		{"control-planes}\n", "control-planes}\n---\na: b\n", "remove this `---`", "control-planes}\n"},
		{name, strings.Repeat("[", 70) + strings.Repeat("]", 70), "check brackets", name},
		{good, `{\rtf1 ` + good, "save it as plain text", good},
		{good, "#cloud-config\n", "extract the cluster file", good},
		{good, "- a\n", "create a cluster file", string(Template("demo", strings.Repeat("a", 32), 1, 1))},
		{good, strings.Repeat("#", MaxBytes+1), "check that this is a cluster file", good},
		{name, "[" + strings.Repeat("a,", maxValues) + "]", "shorten the longest lists", name},
		{name, "{? " + strings.Repeat("a", 100_000) + " : [" + strings.Repeat("a,", 600) + "]}", "shorten the keys", name},
	} {
		if errs := errorsOf(check(strings.Replace(good, row.old, row.wrong, 1))); len(errs) == 0 || !strings.HasPrefix(errs[0].Hint, row.hint) {
			t.Errorf("%.40q: got %v, want the hint %q", row.wrong, errs, row.hint)
		}
		if err := Err(check(strings.Replace(good, row.old, row.right, 1))); err != nil && row.old != good {
			t.Errorf("%.40q: %v", row.right, err)
		}
	}
}

// followOtherInputs covers the errors that a line of testdata/mistakes.txt cannot cause.
func followOtherInputs(t *testing.T) {
	followTextHints(t)
	follow := func(parse func(string) []Problem, lines ...string) {
		for _, line := range lines {
			f, file := newFollower(t, parse), edited(t, line)
			if Err(f.problems(file)) == nil {
				t.Errorf("%.200s: no error", line)
			}
			f.follow(file)
		}
	}
	beside := func(b Beside) func(string) []Problem {
		return func(file string) []Problem {
			_, problems := ParseBeside("c.yaml", []byte(file), b)
			return problems
		}
	}
	many := func(n int, element string) string { return "[" + numbered(n, element+",") + "]" }
	signer, _ := ssh.NewSignerFromKey(ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize)))
	certificate := &ssh.Certificate{Key: signer.PublicKey(), CertType: ssh.UserCert}
	if err := certificate.SignCert(rand.Reader, signer); err != nil {
		t.Fatal(err)
	}
	follow(check,
		fmt.Sprintf("ssh.authorizedKeys: [%q]", ssh.MarshalAuthorizedKey(certificate)),
		"static: [{tags: "+many(maxPerServer+1, "a")+", addresses: "+many(maxPerServer+1, "10.0.0.1/8")+", bgpNeighbors: [{peerIPs: [10.1.0.1-10.1.0.99], peerAS: 1, customerAS: 1}]}]",
		"static: "+many(maxServers+1, "{}")+" && servers.eligible.list: "+many(maxServers+1, "a")+" && K.nodes: "+many(maxNodeRules+1, "{}"),
		"servers.eligible.hostname: "+strings.Repeat("a", maxPattern+1)+" && K.nodes[0].match.hostname: "+strings.Repeat("a", maxPattern+1),
		"N.firewall.trusted: "+many(45, `"fd00::1-fdff:ffff:ffff:ffff:ffff:ffff:ffff:fffe"`),
	)
	follow(beside(Beside{}), "addons: [{name: a, file: a.yaml}] && trust.cas: [ca.pem]", "artifacts.architectures: [amd64]")

	lock := lockOf(t, full)
	images := Lock{Images: []LockedImage{{Name: "a"}}}
	follow(beside(Beside{Lock: &lock}), "agent: {urls: [http://10.0.0.5/bootstrap_linux_ARCH], sha256: {amd64: "+strings.Repeat("a", 64)+"}}")
	follow(beside(Beside{Lock: &images}), "agent.from: release")

	const secret, pin = "/secret: MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3ODlhYmNkZWY= && ", "urls: [http://a/b], amd64: {sha256: SUM, size: 1}"
	const api = "discovery: [{packetAPI: {url: https://a.net, project: a}}]"
	follow(func(file string) []Problem {
		_, problems := ParseServer("c.yaml", []byte(file))
		return problems
	},
		api, "/secret: a", secret+"/acceptSecret: a", secret+"/acceptSecret: "+strings.Fields(secret)[1], secret+"/apiToken: a b",
		secret+"/lock: [{name: a}, {name: a, amd64: {sha256: a, size: 0}}, {name: agent, urls: [a]}]",
		secret+"/programs: [{name: a, version: 1.36.8, "+pin+"}]",
		secret+"/runtime: [{name: runc, version: 1.36.8, "+pin+"}]",
		secret+"/programs: [{name: kubelet, version: v1.36.8, "+pin+"}, {name: kubelet, version: v1.36.8, "+pin+"}]",
	)
	follow(func(file string) []Problem {
		_, problems := ParseLock("c.lock.yaml", []byte(file))
		return problems
	}, "/spec && /metadata && /kind: Lock && /artifacts: [{name: a, "+pin+"}] && /images: [{name: a, for: a, sha256: a}]")
}
