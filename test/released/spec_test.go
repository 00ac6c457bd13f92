package released

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mustermetal/muster/pkg/cluster"
)

// laterKeys are lines to append to the cluster.yaml of layInputs, which ends in spec.network.
// Add a row for each new key or value, and for each rule of validation that becomes looser.
var laterKeys = []struct {
	name    string
	unknown int // to this many releases, oldest first
	lines   string
}{
	{"builtin services", 1, "    bgp: {services: builtin}\n    loadBalancer: {pools: [{name: a, addresses: [147.75.40.8/29], retired: true}]}\n    firewall: {metadata: root}\n"},
	{"S3", 1, s3With("accessKeyID: a, secretAccessKey: b")},
	{"drain", 2, "  upkeep: {drain: {timeout: 1h, onTimeout: proceed, retryAfter: 2h, emptyDir: protect, unmanaged: protect}}\n"},
	{"maxUnavailable", 2, "  upkeep: {reboots: required, maxUnavailable: 5%}\n"},
	{"S3 options", 2, s3With("accessKeyID: a, secretAccessKey: b, prefix: clusters/a, addressing: virtual")},
	{"the S3 key in a Secret", 2, s3With("secretName: muster-s3")},
	{"NetworkPolicies", 2, "    podNetwork: flannel\n    networkPolicy: {enforce: true}\n"},
}

// withoutBGP are pairs of old and new text in the cluster.yaml of layInputs. Every release must read
// the spec, and the first two must refuse the server's own file.
var withoutBGP = map[string][]string{
	"the endpoint on the link":   {"on: control-planes}]", "on: control-planes, via: link}]\n    link: {interface: bond0}\n  ports: {link: 9770}"},
	"an Elastic IP of each kind": {"on: control-planes}]", "on: control-planes}, {address: 10.99.14.50/32, on: control-planes, via: link}]"},
	"a pool on the link":         {"  network:\n", "  network:\n    loadBalancer: {class: own, pools: [{name: a, addresses: [10.99.14.200/30], via: link, retired: true}]}\n"},
	"a pool of each kind": {"  network:\n", "  network:\n    bgp: {services: builtin}\n" +
		"    loadBalancer: {class: own, pools: [{name: a, via: nodes, of: public}, {name: b, addresses: [147.75.40.8/29]}, {name: c, addresses: [10.99.14.200/30], via: link}]}\n"},
	"a local endpoint": {`"147.75.194.92:6443"`, "{local: true}"},
	"pod encryption":   {"  network:\n", "  network:\n    podNetwork: flannel\n    podEncryption: wireguard\n"},
	"public node addresses": {
		`"147.75.194.92:6443"`, "{local: true}", "10.99.14.", "65.108.1.",
		"    elasticIPs: [{address: 147.75.194.92/32, on: control-planes}]\n",
		"    podNetwork: flannel\n    podEncryption: wireguard\n    nodeAddress: public\n  static: [{match: {hostname: a}, addresses: [{address: 65.108.1.9/26, public: true}]}]\n",
	},
}

func s3With(keys string) string {
	return "  upkeep: {snapshots: {recipients: [" + ageRecipient + `], s3: {endpoint: "https://s3.example.net", bucket: backups, ` + keys + "}}}\n"
}

// TestReleaseReadsSpecs: a spec with keys that the release does not know can be read by its
// servers, which would not hear of the agent that replaces them otherwise.
func TestReleaseReadsSpecs(t *testing.T) {
	needsBuilds(t)
	for i, r := range All {
		t.Run(r.String(), func(t *testing.T) { readsSpecs(t, r, i) })
	}
}

func readsSpecs(t *testing.T, r Release, earlier int) {
	former, dir := programs(t, r), t.TempDir()
	layInputs(t, r, dir)
	base := string(readFile(t, filepath.Join(dir, "cluster.yaml")))
	expect := func(t *testing.T, line string, text []byte, want int) {
		t.Helper()
		if err := os.WriteFile(filepath.Join(dir, "spec.yaml"), text, 0o600); err != nil {
			t.Fatal(err)
		}
		if _, said, code := runLine(t, former, dir, line); code != want {
			t.Errorf("the release's %s ends with %d, expected %d: %s\n%s", line, code, want, said, text)
		}
	}
	// apply reads its file as the agent reads a spec, marks included, and then finds no agent.
	// diff falls back to reading its files as the agent reads /etc/muster/cluster.yaml.
	const (
		asSpec, accepted, refused = "bootstrap apply -f spec.yaml --socket none.sock", 69, 65
		asServer                  = "userdata diff spec.yaml spec.yaml"
	)
	reads := func(t *testing.T, file string, serverCode int) {
		t.Helper()
		c, problems := cluster.ParseSpec("cluster.yaml", []byte(file), cluster.Beside{})
		if err := cluster.Err(problems); err != nil {
			t.Fatal(err)
		}
		revision := cluster.Shared(c)
		if earlier < 2 { // later releases know the key, and their apply refuses it in a file
			revision.ConfigurationRevision = 1
		}
		spec, err := cluster.MarshalSpec(revision)
		if err != nil {
			t.Fatal(err)
		}
		expect(t, asSpec, spec, accepted)
		if earlier == 0 { // the first release cannot read a later server's own file
			return
		}
		c.Secret = cluster.Secret(strings.Repeat("A", 43) + "=")
		own, err := cluster.MarshalServer(c)
		if err != nil {
			t.Fatal(err)
		}
		expect(t, asServer, own, serverCode)
		back, problems := cluster.ParseServer("cluster.yaml", own)
		if err := cluster.Err(problems); err != nil {
			t.Fatal(err)
		}
		again, err := cluster.MarshalServer(back)
		if err != nil || string(again) != string(own) {
			t.Errorf("today's agent reads the server's file as (%v)\n%s", err, again)
		}
	}
	for _, row := range laterKeys {
		t.Run(row.name, func(t *testing.T) {
			want := accepted
			if earlier < row.unknown {
				want = refused
			}
			expect(t, asSpec, []byte(base+row.lines), want)
			reads(t, base+row.lines, 0)
		})
	}
	serverCode := 0
	if earlier < 2 {
		serverCode = refused
	}
	for name, edits := range withoutBGP {
		t.Run(name, func(t *testing.T) { reads(t, strings.NewReplacer(edits...).Replace(base), serverCode) })
	}
	t.Run("what userdata init writes", func(t *testing.T) {
		reads(t, string(cluster.Template("k8s-bgp", "5b0c6d1f9e2a47b88c3d4e5f60718293", 3, 3)), 0)
	})
}
