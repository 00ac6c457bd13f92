package cluster

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// good is a complete file; rows of TestProblems change one thing in it.
const good = `apiVersion: muster/v1alpha1
kind: Cluster
metadata: {name: k8s-bgp}
spec:
  id: 5b0c6d1f9e2a47b88c3d4e5f60718293
  platform: packet
  metadata: {url: "http://169.254.169.254"}
  servers:
    expect: 5
    controlPlanes: 3
  discovery:
    - static: [10.99.14.9, 10.99.14.11]
  kubernetes:
    version: v1.36.3
    endpoint: 147.75.194.92:6443
    podSubnets: [172.16.0.0/12]
    serviceSubnets: [192.168.0.0/16]
  network:
    elasticIPs:
      - {address: 147.75.194.92/32, on: control-planes}
`

// static is a complete file of the other platform.
const staticFile = `apiVersion: muster/v1alpha1
kind: Cluster
metadata: {name: lab}
spec:
  id: 5b0c6d1f9e2a47b88c3d4e5f60718293
  platform: static
  servers: {expect: 1, controlPlanes: 1}
  static:
    - match: {hostname: cp1}
      id: one
      hostname: cp1
      addresses:
        - {address: 10.99.14.9/31, gateway: 10.99.14.8}
      bgpNeighbors:
        - {customerAS: 65000, peerAS: 65530, peerIPs: [169.254.255.1, 169.254.255.2], md5: hunter2}
  kubernetes: {version: v1.37.0}
`

// TestNobodyMoreIsEligible: a cluster that has formed may want no further control planes.
func TestNobodyMoreIsEligible(t *testing.T) {
	for _, rule := range []string{"hostname: (nobody)", "list: [none_a, none_b, none_c]"} {
		file := strings.Replace(good, "    controlPlanes: 3", "    controlPlanes: 3\n    eligible: {"+rule+"}", 1)
		if _, problems := ParseBeside("c.yaml", []byte(file), Beside{Formed: true}); len(problems) != 0 {
			t.Errorf("%s: %v", rule, problems)
		}
		if _, problems := Parse("c.yaml", []byte(file)); Err(problems) == nil {
			t.Errorf("%s: nobody would found the cluster", rule)
		}
	}
}

func TestGood(t *testing.T) {
	for name, file := range map[string]string{"packet": good, "static": staticFile} {
		if _, problems := Parse("c.yaml", []byte(file)); len(problems) != 0 {
			t.Errorf("%s: %v", name, problems)
		}
	}
}

// render is one problem a line without the file's name.
func render(problems []Problem) []string {
	var lines []string
	for _, p := range problems {
		lines = append(lines, strings.TrimPrefix(p.String(), "c.yaml:"))
	}
	return lines
}

// TestProblems holds the text of every problem that a person may meet, each at its
// place. Rows say which words of a good file are replaced by which.
func TestProblems(t *testing.T) {
	for _, row := range problemRows() {
		t.Run(row.name, func(t *testing.T) {
			changed := strings.Replace(row.file, row.old, row.new, 1)
			if changed == row.file {
				t.Fatalf("%q is not in the file", row.old)
			}
			_, problems := Parse("c.yaml", []byte(changed))
			if diff := cmp.Diff(row.want, render(problems)); diff != "" {
				t.Errorf("problems (-want +got):\n%s", diff)
			}
		})
	}
}

// problemRow is a good file with one change, and what is said of it.
type problemRow struct {
	name, file, old, new string
	want                 []string
}

func problemRows() []problemRow {
	return []problemRow{
		{"unknown key", good, "expect: 5", "expct: 5", []string{
			"9:5: spec.servers.expct: unknown key (did you mean expect?)",
		}},
		{"unknown key beside the right one", good, "expect: 5", "expect: 2\n    expct: 5", []string{
			"10:5: spec.servers.expct: unknown key (remove it; expect is already set)",
			"11:20: spec.servers.controlPlanes: 3 control planes, but only 2 servers are expected (set spec.servers.expect: 3, or use 1; expect counts control planes and workers; to grow an existing cluster, use `bootstrap apply` and `userdata render --join`)",
		}},
		{"unknown key far from any", good, "platform: packet", "platform: packet\n  flavour: 3", []string{
			"7:3: spec.flavour: unknown key (remove it; valid keys: id, platform, metadata, static, servers, join, identity, time, discovery, report, secretFrom, agent, artifacts, host, ssh, proxy, trust, registries, kubernetes, containerd, network, ports, addons, upkeep, unsafe)",
		}},
		{"key of another place", good, "  discovery:", "  controlPlanes: 3\n  discovery:", []string{
			"11:3: spec.controlPlanes: unknown key (move it to spec.servers.controlPlanes; valid keys: id, platform, metadata, static, servers, join, identity, time, discovery, report, secretFrom, agent, artifacts, host, ssh, proxy, trust, registries, kubernetes, containerd, network, ports, addons, upkeep, unsafe)",
		}},
		{"artefacts without a lock", full, "expect: 5", "expect: 6", []string{
			"13:3: spec.agent.sha256: is missing (run `userdata lock`, or set it to the output of `sha256sum` for each architecture; without a checksum, a mirror could run arbitrary code as root on every server)",
			"15:5: spec.artifacts: no lock file found next to the cluster file, so artifacts are not pinned (run `userdata lock`)",
		}},
		{"artefacts", strings.Replace(full, "agent: {", "ports: {} # {", 1), "versions: {containerd: v2.3.5}", `versions: {runc: "1.4"}
    architectures: [amd64, riscv]`, []string{
			"15:5: spec.artifacts: no lock file found next to the cluster file, so artifacts are not pinned (run `userdata lock`)",
			`16:22: spec.artifacts.versions.runc: "1.4" is not a valid version (use v1.4.0)`,
			`17:28: spec.artifacts.architectures[1]: unsupported architecture "riscv" (allowed: amd64, arm64)`,
		}},
		{"mirrors and images", strings.Replace(full, "agent: {", "ports: {} # {", 1), `mirrors: ["http://10.0.0.5/mirror/", publishers]
    versions: {containerd: v2.3.5}
    images: [`, `mirrors: [publisher, publishers, publishers]
    images: [{name: _, urls: [http://m/a.tar, http://n/b.tar, ftp://m/a.tar]}, `, []string{
			"15:5: spec.artifacts: no lock file found next to the cluster file, so artifacts are not pinned (run `userdata lock`)",
			`15:15: spec.artifacts.mirrors[0]: "publisher" is not a valid http, https or file URL (use publishers)`,
			`15:38: spec.artifacts.mirrors[2]: "publishers" is listed twice, first as element 1 (remove it)`,
			`16:21: spec.artifacts.images[0].name: "_" is not a valid DNS label (use at most 63 lower-case letters, digits and hyphens, not starting or ending with a hyphen, such as k8s-bgp)`,
			"16:47: spec.artifacts.images[0].urls[1]: must have the same file name as the first URL (use http://n/a.tar)",
			`16:63: spec.artifacts.images[0].urls[2]: "ftp://m/a.tar" is not a valid http, https or file URL (use http://m/a.tar)`,
		}},
		{"lock in the cluster file", good, "kind: Cluster\n", "kind: Cluster\nlock: []\n", []string{
			"3:7: lock: must not be set in the cluster file (remove it; `userdata lock` writes it to the lock file, and `userdata render` adds it)",
		}},
		{"duplicate key", good, "    controlPlanes: 3", "    controlPlanes: 3\n    expect: 7", []string{
			"11:5: spec.servers.expect: duplicate key, first defined on line 9 (keep one of them)",
		}},
		{"second document", good, "on: control-planes}\n", "on: control-planes}\n---\napiVersion: muster/v1alpha1\n", []string{
			"21:1: multiple YAML documents are not supported (remove this `---` and everything after it)",
		}},
		{"not YAML", good, "kind: Cluster", "kind: Cluster\n bad", []string{
			`2:7: kind: unsupported value "Cluster bad" (allowed: Cluster)`,
		}},
		{"tab", good, "  id:", "\tid:", []string{
			"5:1: the indentation contains a tab, which YAML does not allow (indent with spaces, two per level)",
		}},
		{"missing fields", good, "  servers:\n    expect: 5\n    controlPlanes: 3\n", "", []string{
			"4:1: spec.servers.controlPlanes: is missing (for example controlPlanes: 3)",
			"4:1: spec.servers.expect: is missing (for example expect: 5)",
		}},
		{"wrong type, text as number", good, "controlPlanes: 3", "controlPlanes: three", []string{
			`10:20: spec.servers.controlPlanes: "three" must be an integer between 0 and 2147483647 (use 3)`,
		}},
		{"wrong type, mapping", good, "metadata: {name: k8s-bgp}", "metadata: k8s-bgp", []string{
			`3:11: metadata: expected a mapping, got "k8s-bgp" (use {name: k8s-bgp})`,
		}},
		{"a file in place of an add-on", good, "  network:", "  addons: [/usr/share/cni.yaml]\n  network:", []string{
			`18:12: spec.addons[0]: expected a mapping, got "/usr/share/cni.yaml" (use {name: cni, file: /usr/share/cni.yaml})`,
		}},
		{"a range in place of a pool", good, "  network:\n", "  network:\n    bgp: {services: metallb}\n    loadBalancer: {pools: [147.75.40.8/29]}\n", []string{
			`20:28: spec.network.loadBalancer.pools[0]: expected a mapping, got "147.75.40.8/29" (use {name: public, addresses: [147.75.40.8/29]})`,
		}},
		{"plugins below a key of their own", good, "  network:", "  containerd: {extra: {plugins: {io.containerd.cri.v1.images: {snapshotter: native}}}}\n  network:", []string{
			"18:33: warning: spec.containerd.extra.plugins: has no effect: unknown containerd plugin plugins; plugin IDs begin with io.containerd. (use plugin IDs as keys, such as io.containerd.cri.v1.runtime: {…})",
		}},
		{"wrong type, scalar", good, "version: v1.36.3", "version: [v1.36.3]", []string{
			"14:14: spec.kubernetes.version: expected a string, got a list (use v1.36.3)",
		}},
		{"no value", good, "version: v1.36.3", "version:", []string{
			"14:13: spec.kubernetes.version: has no value (for example version: v1.36.3)",
		}},
		{"a number or a date where text is expected", good, "name: k8s-bgp", "name: 2026-12-18", nil},
		{"name is a truth value", good, "name: k8s-bgp", "name: false", []string{
			"3:18: metadata.name: false is a boolean, expected a string; YAML 1.1 parsers (Ansible, PyYAML, Ruby) convert yes, no, on and off to booleans (quote the value; if this file is generated, also quote it in the source)",
		}},
		{"name is null", good, "name: k8s-bgp", "name: null", []string{
			"3:18: metadata.name: has no value (for example name: k8s-bgp)",
		}},
		{"a domain that is null", good, "podSubnets:", "dnsDomain: null\n    podSubnets:", []string{
			`16:16: spec.kubernetes.dnsDomain: null is a null value in YAML (remove the key, or use "null" in quotes for the literal string)`,
		}},
		{"the key on, as PyYAML writes it", good, "on: control-planes", "true: control-planes", nil},
		{"the key on, in JSON of PyYAML", good, "on: control-planes", `"true": control-planes`, nil},
		{"yes and off", good, "  network:", "  report: {userState: off}\n  network:\n    firewall: {mode: off}", nil},
		{"an address of cards as a number", staticFile, "{hostname: cp1}", "{mac: 40617893996}", []string{
			`9:20: spec.static[0].match.mac: 40617893996 is a number; YAML 1.1 parsers (Ansible, PyYAML, Ruby) convert colon-separated digits to a number (use "52:14:05:48:19:56", in quotes; if this file is generated, also quote it in the source)`,
		}},
		{"an octal number", good, "expect: 5", "expect: 010", []string{
			"9:13: warning: spec.servers.expect: 010 is read as 10 by muster, but as 8 by YAML 1.1 parsers (Ansible, PyYAML, Ruby) (use 10)",
		}},
		{"anchor", good, "platform: packet", "platform: &p packet", []string{
			"6:13: spec.platform: anchors and aliases are not supported (remove &p; repeat the value wherever it is needed)",
		}},
		{"enumeration", good, "platform: packet", "platform: packt", []string{
			`6:13: spec.platform: unsupported value "packt" (did you mean packet? allowed: auto, packet, ec2, openstack, vultr, hetzner, latitude, nocloud, cloudinit, static)`,
		}},
		{"api version", good, "muster/v1alpha1", "muster/v1", []string{
			`1:13: apiVersion: unsupported value "muster/v1" (allowed: muster/v1alpha1)`,
		}},
		{"id", good, "5b0c6d1f9e2a47b88c3d4e5f60718293", "5B0C", []string{
			"5:7: spec.id: \"5B0C\" must be 32 lower-case hex digits (generate one with `userdata init` or `openssl rand -hex 16`)",
		}},
		{"name", good, "k8s-bgp", "K8s_BGP", []string{
			`3:18: metadata.name: "K8s_BGP" is not a valid DNS label (use k8s-bgp)`,
		}},
		{"expect too small", good, "expect: 5", "expect: 2", []string{
			"10:20: spec.servers.controlPlanes: 3 control planes, but only 2 servers are expected (set spec.servers.expect: 3, or use 1; expect counts control planes and workers; to grow an existing cluster, use `bootstrap apply` and `userdata render --join`)",
		}},
		{"expect zero", good, "expect: 5", "expect: 0", []string{
			"9:13: spec.servers.expect: invalid number of servers: 0; must be between 1 and 1000 (use 3, or the number of all servers that receive this user-data, including workers)",
		}},
		{"two control planes", good, "controlPlanes: 3", "controlPlanes: 2", []string{
			"10:20: spec.servers.controlPlanes: 2 control planes are less reliable than 1: etcd loses quorum if either fails (use 1, or 3 to tolerate one failure)",
		}},
		{"four control planes", good, "controlPlanes: 3", "controlPlanes: 4", []string{
			"10:20: warning: spec.servers.controlPlanes: 4 control planes: an even number does not improve fault tolerance (use 3, which tolerates the same number of failures)",
		}},
		{"majority", good, "    controlPlanes: 3", "    controlPlanes: 3\n    quorum: majority", []string{
			"11:13: warning: spec.servers.quorum: with a majority quorum, a single server losing its disk during cluster formation can result in two separate clusters (use safe, which tolerates up to about a third of the servers being wiped or surplus)",
		}},
		{"quorum", good, "    controlPlanes: 3", "    controlPlanes: 3\n    quorum: safest", []string{
			`11:13: spec.servers.quorum: unsupported value "safest" (did you mean safe? allowed: safe, majority)`,
		}},
		{"eligible twice", good, "    controlPlanes: 3", "    controlPlanes: 3\n    eligible: {tag: cp, hostname: \"[\"}", []string{
			"11:15: spec.servers.eligible: hostname and tag are mutually exclusive (remove spec.servers.eligible.tag, or remove spec.servers.eligible.hostname)",
			`11:35: spec.servers.eligible.hostname: "[" is not a valid pattern (for example cp-* or node-[1-3])`,
		}},
		{"eligible none", good, "    controlPlanes: 3", "    controlPlanes: 3\n    eligible: {none: true}", []string{
			"11:22: spec.servers.eligible.none: no server is eligible to be a control plane, so the cluster cannot form (remove it; `userdata render --role worker` writes it for servers that must be workers)",
		}},
		{"eligible too few", good, "    controlPlanes: 3", "    controlPlanes: 3\n    eligible: {list: [a, a]}", []string{
			"11:22: spec.servers.eligible.list: lists 1 server, but controlPlanes is 3 (set spec.servers.controlPlanes: 1, or select more servers)",
			`11:26: spec.servers.eligible.list[1]: "a" is listed twice, first as element 0 (remove it)`,
		}},
		{"eligible that are no nodes", good, "    controlPlanes: 3", "    controlPlanes: 3\n    eligible: {list: [cp1, CP1, cp_2, cp3.example.net]}", []string{
			"11:22: spec.servers.eligible.list: lists 2 servers, but controlPlanes is 3 (set spec.servers.controlPlanes: 1, or select more servers)",
			`11:33: warning: spec.servers.eligible.list[2]: "cp_2" matches no server: it is not a valid node name: invalid character '_': only a-z, 0-9, hyphens and dots are allowed (use cp-2)`,
		}},
		{"eligible by address", good, "    controlPlanes: 3", "    controlPlanes: 3\n    eligible: {list: [cp1, cp2, 10.99.14.9]}", []string{
			"11:33: warning: spec.servers.eligible.list[2]: 10.99.14.9 is an IP address, but servers are selected by hostname (use the server's hostname)",
		}},
		{"a pattern that fits no node", good, "    controlPlanes: 3", "    controlPlanes: 3\n    eligible: {hostname: \"CP_[1-3_]*\"}", []string{
			`11:26: spec.servers.eligible.hostname: "CP_[1-3_]*" matches no server: node names cannot contain "_" (use cp-1-3-*)`,
		}},
		{"a pattern with a class", good, "    controlPlanes: 3", "    controlPlanes: 3\n    eligible: {hostname: \"CP[_a]?.example.*\"}", nil},
		{"electors", good, "    controlPlanes: 3", "    controlPlanes: 3\n    electors: [12ab, 5b0c6d1f9e2a47b88c3d4e5f60718293, 5b0c6d1f9e2a47b88c3d4e5f60718293]", []string{
			"11:16: spec.servers.electors[0]: \"12ab\" is not a valid hardware ID: must be 32 lower-case hex digits (see the hw field in `bootstrap status -o json` on the server)",
			`11:56: spec.servers.electors[2]: "5b0c6d1f9e2a47b88c3d4e5f60718293" is listed twice, first as element 1 (remove it)`,
		}},
		{"join", good, "  discovery:", "  join: {ca: sha256:E3B0, token: x}\n  discovery:", []string{
			"11:14: spec.join.ca: \"sha256:E3B0\" is not a valid CA hash (must be sha256: followed by 64 lower-case hex digits; see the caHash field in `bootstrap status -o json` on any server in the cluster)",
			"11:27: spec.join.token: unknown key (remove it; valid keys: ca, invitation)",
		}},
		{"join without a hash", good, "  discovery:", "  join:\n  discovery:", []string{
			"11:3: spec.join.ca: is missing (for example ca: sha256:e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855)",
		}},
		{"join without discovery", staticFile, "  platform: static", "  platform: static\n  join: {ca: sha256:e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855}", []string{
			"4:1: spec.discovery: is missing (set spec.discovery: [{subnet: private}], or list private addresses of servers in its static key; a joining server needs it to find the cluster)",
		}},
		{"metadata url missing", good, "  metadata: {url: \"http://169.254.169.254\"}\n", "", []string{
			"4:1: spec.metadata.url: is missing (set the base URL of your metadata service, such as url: http://169.254.169.254; servers read URL/metadata)",
		}},
		{"metadata url of the document", good, "http://169.254.169.254", "http://169.254.169.254/metadata", []string{
			`7:19: spec.metadata.url: "http://169.254.169.254/metadata" must be the base URL, because muster appends /metadata (use http://169.254.169.254)`,
		}},
		{"metadata url and deadline", good, `{url: "http://169.254.169.254"}`, `{url: "169.254.169.254", deadline: 5}`, []string{
			`7:19: spec.metadata.url: "169.254.169.254" must be an http or https URL with a host and no credentials, query or fragment (use http://169.254.169.254)`,
			`7:48: spec.metadata.deadline: "5" is not a valid duration: a unit is required: s, m, h, d or w (use 5m, or another unit: s, h, d or w)`,
		}},
		{"a server is replaced too early", good, "expect: 5", "expect: 5\n    replace: {by: auto, after: 5s}", []string{
			"10:32: spec.servers.replace.after: 5s is out of range (must be between 1m and 24h, because gossip needs a minute to confirm that a server is down; the default is 10m)",
		}},
		{"deadline", good, `{url: "http://169.254.169.254"}`, `{url: "http://169.254.169.254", deadline: 1s}`, []string{
			"7:55: spec.metadata.deadline: 1s is out of range (must be between 10s and 1h; the default is 5m)",
		}},
		{"discovery absent", good, "  discovery:\n    - static: [10.99.14.9, 10.99.14.11]\n", "", []string{
			"4:1: spec.discovery: is missing (set spec.discovery: [{subnet: private}], or list private addresses of servers in its static key; 5 servers need it to find each other)",
		}},
		{"discovery addresses", good, "[10.99.14.9, 10.99.14.11]", "[10.99.14.9/31, 127.0.0.1, 10.99.14.11, 10.99.14.11, cp1]", []string{
			`12:16: spec.discovery[0].static[0]: "10.99.14.9/31" is a range, expected a single address (use 10.99.14.9)`,
			"12:31: spec.discovery[0].static[1]: 127.0.0.1 is not a valid server address (remove it, or use the private address of a founding server)",
			"12:55: spec.discovery[0].static[3]: 10.99.14.11 is listed twice (remove the duplicate)",
			`12:68: spec.discovery[0].static[4]: "cp1" is not a valid IP address (remove it, or use the host's IP address)`,
		}},
		{"discovery of one", good, "[10.99.14.9, 10.99.14.11]", "[10.99.14.9]", []string{
			"12:5: warning: spec.discovery: if 10.99.14.9 does not boot, the other servers cannot discover each other (list private addresses of more founding servers)",
		}},
		{"agent without sha256", good, "  kubernetes:", "  agent: {urls: [\"https://a.example/b_ARCH\"]}\n  kubernetes:", []string{
			"13:3: spec.agent.sha256: is missing (run `userdata lock`, or set it to the output of `sha256sum` for each architecture; without a checksum, a mirror could run arbitrary code as root on every server)",
		}},
		{"agent", good, "  kubernetes:", "  agent:\n    urls: [\"https://u:p@a.example/ARCH\", \"https://a.example/$(id)\", \"https://a.example/b\", a.example/b]\n    sha256: {amd64: abc, arm64: 0000000000000000000000000000000000000000000000000000000000000000, mips: 0000000000000000000000000000000000000000000000000000000000000000}\n  kubernetes:", []string{
			"14:12: spec.agent.urls[0]: must not contain credentials, because user-data is not confidential (use https://a.example/ARCH; serve the file without authentication, because its sha256 is verified)",
			`14:42: spec.agent.urls[1]: "https://a.example/$(id)" is not a valid URL (use https://a.example/%24%28id%29)`,
			"14:69: spec.agent.urls[2]: a single file cannot match the checksums of 3 architectures (use https://a.example/b_ARCH; servers replace ARCH with amd64 or arm64)",
			`14:92: spec.agent.urls[3]: "a.example/b" is not a valid URL (use https://a.example/b)`,
			"15:21: spec.agent.sha256.amd64: \"abc\" is not a valid sha256: must be 64 lower-case hex digits (compute it with `sha256sum bootstrap_linux_amd64`)",
			`15:105: spec.agent.sha256.mips: unsupported architecture "mips" (remove it; only amd64 and arm64 are supported)`,
		}},
		{"version of a minor", good, "v1.36.3", "v1.36", []string{
			`14:14: spec.kubernetes.version: "v1.36" is not a valid version (use v1.36.1; supported: v1.34.10+, v1.35.8+, v1.36.1+, v1.37.0+)`,
		}},
		{"version too old", good, "v1.36.3", "v1.35.2", []string{
			"14:14: spec.kubernetes.version: v1.35.2 is too old: in this version, kubeadm init waits for the endpoint, which is unreachable until init completes (use v1.35.8 or a later patch release)",
		}},
		{"version too new", good, "v1.36.3", "v1.38.0", []string{
			"14:14: spec.kubernetes.version: v1.38.0 is not supported by this release of muster (use v1.37.0; supported: v1.34.10+, v1.35.8+, v1.36.1+, v1.37.0+)",
		}},
		{"pod range too small", good, "172.16.0.0/12", "172.16.0.0/23", []string{
			"16:18: spec.kubernetes.podSubnets[0]: 172.16.0.0/23 has room for 2 nodes, but 5 servers are expected (use 172.16.0.0/21 or a larger range; each node is allocated a /24)",
		}},
		{"pod range smaller than a node's", good, "172.16.0.0/12", "172.16.0.0/25", []string{
			"16:18: spec.kubernetes.podSubnets[0]: 172.16.0.0/25 has room for no nodes, but 5 servers are expected (use 172.16.0.0/21 or a larger range; each node is allocated a /24)",
		}},
		{"families of pods and Services", good, "[172.16.0.0/12]", "[172.16.0.0/12, \"fd00::/40\"]\n    dnsDomain: Cluster_Local", []string{
			`17:16: spec.kubernetes.dnsDomain: "Cluster_Local" is not a valid domain name (use cluster-local)`,
			"18:21: spec.kubernetes.serviceSubnets: address families do not match: serviceSubnets has IPv4, but podSubnets has IPv4, then IPv6 (set spec.kubernetes.serviceSubnets: [192.168.0.0/16, fd98::/108]; both lists must have the same address families in the same order)",
		}},
		{"IPv6 pod range of one node", good, "podSubnets: [172.16.0.0/12]\n    serviceSubnets: [192.168.0.0/16]", "podSubnets: [172.16.0.0/12, \"fd01::/120\"]\n    serviceSubnets: [192.168.0.0/16, \"fd98::/64\"]", []string{
			"16:33: spec.kubernetes.podSubnets[1]: fd01::/120 has room for 1 node, but 5 servers are expected (use fd01::/117 or a larger range; each node is allocated a /120)",
			"17:38: spec.kubernetes.serviceSubnets[1]: fd98::/64 is too large: kube-apiserver supports at most 2^20 Service addresses (use fd98::/108 or a smaller range)",
		}},
		{"host bits", good, "172.16.0.0/12", "172.16.5.0/12", []string{
			"16:18: spec.kubernetes.podSubnets[0]: 172.16.5.0/12 has host bits set (use 172.16.0.0/12)",
		}},
		{"two ranges of one family", good, "[172.16.0.0/12]", "[172.16.0.0/13, 172.24.0.0/13]", []string{
			"16:33: spec.kubernetes.podSubnets[1]: is a second range of the same family as 172.16.0.0/13; Kubernetes allows only one range per address family (remove it)",
		}},
		{"a bare address", good, "[172.16.0.0/12]", "[172.16.0.0]", []string{
			`16:18: spec.kubernetes.podSubnets[0]: "172.16.0.0" is not a valid CIDR (use 172.16.0.0/12)`,
		}},
		{"service range too narrow", good, "192.168.0.0/16", "192.168.0.0/29", []string{
			"17:22: spec.kubernetes.serviceSubnets[0]: 192.168.0.0/29 is too small: the DNS Service uses the tenth address (use 192.168.0.0/28 or a larger range)",
		}},
		{"service range too wide", good, "192.168.0.0/16", "100.64.0.0/10", []string{
			"17:22: spec.kubernetes.serviceSubnets[0]: 100.64.0.0/10 is too large: kube-apiserver supports at most 2^20 Service addresses (use 100.64.0.0/12 or a smaller range)",
		}},
		{"pods overlap services", good, "192.168.0.0/16", "172.20.0.0/16", []string{
			"17:22: spec.kubernetes.serviceSubnets[0]: service range 172.20.0.0/16 overlaps pod range 172.16.0.0/12, defined on line 16 (set spec.kubernetes.serviceSubnets: [192.168.0.0/16])",
		}},
		{"pods overlap discovery", good, "172.16.0.0/12", "10.96.0.0/11", []string{
			"12:16: spec.discovery[0].static[0]: discovery address 10.99.14.9 overlaps pod range 10.96.0.0/11, defined on line 16 (set spec.kubernetes.podSubnets: [172.16.0.0/12])",
			"12:28: spec.discovery[0].static[1]: discovery address 10.99.14.11 overlaps pod range 10.96.0.0/11, defined on line 16 (set spec.kubernetes.podSubnets: [172.16.0.0/12])",
		}},
		{"default services overlap discovery", good, "    - static: [10.99.14.9, 10.99.14.11]\n  kubernetes:\n    version: v1.36.3\n    endpoint: 147.75.194.92:6443\n    podSubnets: [172.16.0.0/12]\n    serviceSubnets: [192.168.0.0/16]\n", "    - static: [192.168.1.5, 192.168.1.6]\n  kubernetes:\n    version: v1.36.3\n    endpoint: 147.75.194.92:6443\n", []string{
			"12:16: spec.discovery[0].static[0]: discovery address 192.168.1.5 overlaps service range 192.168.0.0/16, which is the default (set spec.kubernetes.serviceSubnets: [10.96.0.0/16])",
			"12:29: spec.discovery[0].static[1]: discovery address 192.168.1.6 overlaps service range 192.168.0.0/16, which is the default (set spec.kubernetes.serviceSubnets: [10.96.0.0/16])",
		}},
		{"services overlap the EIP", good, "192.168.0.0/16", "147.75.192.0/20", []string{
			"20:19: spec.network.elasticIPs[0].address: Elastic IP 147.75.194.92 overlaps service range 147.75.192.0/20, defined on line 17 (set spec.kubernetes.serviceSubnets: [192.168.0.0/16])",
		}},
		{"endpoint that nothing announces", good, "endpoint: 147.75.194.92:6443", "endpoint: 147.75.194.29:6443", []string{
			`15:15: spec.kubernetes.endpoint: 147.75.194.29 is not announced because it is not in network.elasticIPs (use 147.75.194.92:6443, or use {address: "147.75.194.29:6443", external: true} for a load balancer or other externally managed address)`,
		}},
		{"endpoint without an EIP", good, "    elasticIPs:\n      - {address: 147.75.194.92/32, on: control-planes}", "    elasticIPs: []", []string{
			`15:15: spec.kubernetes.endpoint: 147.75.194.92 is not announced because it is not in network.elasticIPs (add {address: 147.75.194.92/32, on: control-planes} to spec.network.elasticIPs, or use {address: "147.75.194.92:6443", external: true} for a load balancer or other externally managed address)`,
		}},
		{"endpoint with the speaker off", good, "  network:", "  network:\n    bgp: {controlPlane: none}", []string{
			`19:25: spec.network.bgp.controlPlane: no speaker is configured to announce the endpoint 147.75.194.92 (use builtin, or remove spec.network.elasticIPs and spec.network.bgp.controlPlane and set spec.kubernetes.endpoint: {address: "147.75.194.92:6443", external: true} if something else provides that address)`,
		}},
		{"speaker without an EIP", staticFile, "  kubernetes:", "  network: {bgp: {controlPlane: builtin}}\n  kubernetes:", []string{
			"16:33: spec.network.bgp.controlPlane: the built-in speaker has no Elastic IPs to announce (use none, or list the addresses in spec.network.elasticIPs)",
		}},
		{"endpoint port", good, "92:6443", "92:8443", []string{
			"15:15: spec.kubernetes.endpoint: invalid port 8443: the API servers listen on 6443, and Elastic IPs do not translate ports (use 147.75.194.92:6443)",
		}},
		{"endpoint absent", good, "    endpoint: 147.75.194.92:6443\n", "", []string{
			"13:3: spec.kubernetes.endpoint: is missing (set spec.kubernetes.endpoint: 147.75.194.92:6443; 3 control planes require an endpoint)",
		}},
		{"endpoint name", good, "endpoint: 147.75.194.92:6443", "endpoint: api.example.net:6443", []string{
			`15:15: spec.kubernetes.endpoint: api.example.net is not announced because it is not in network.elasticIPs (use 147.75.194.92:6443, or use {address: "api.example.net:6443", external: true} for a load balancer or other externally managed address)`,
		}},
		{"EIP range", good, "92/32, on: control-planes", "0/24, on: workers", []string{
			"20:19: spec.network.elasticIPs[0].address: 147.75.194.0/24 is a range, expected a single address (use 147.75.194.92/32 for each address that the control planes announce)",
			`20:40: spec.network.elasticIPs[0].on: unsupported value "workers" (allowed: control-planes)`,
		}},
		{"example addresses", good, "    endpoint: 147.75.194.92:6443", "    endpoint: {address: '203.0.113.1:6443', external: true}", []string{
			"15:15: warning: spec.kubernetes.endpoint: 203.0.113.1 is an example address (203.0.113.0/24 is reserved for documentation) (use your own address)",
		}},
		{"ports", good, "  network:", "  ports: {gossip: 7946, agents: 31000, enrolment: 9763}\n  network:", []string{
			"18:10: spec.ports.directory: port 9763 is already used by ports.enrolment (use 9764, or another port above 1023 that is free on every server)",
			"18:19: spec.ports.gossip: port 7946 is used by MetalLB speakers (use 9760, or another port above 1023 that is free on every server)",
			"18:33: spec.ports.agents: port 31000 is used by NodePorts (use 9761, or another port above 1023 that is free on every server)",
		}},
		{"port of flannel", good, "  network:", "  ports: {gossip: 8472}\n  network:\n    podNetwork: flannel", []string{
			"18:19: spec.ports.gossip: port 8472 is used by flannel (use 9760, or another port above 1023 that is free on every server)",
		}},
		{"port of flannel, which is not there", good, "  network:", "  ports: {gossip: 8472}\n  network:", nil},
		{"port range", good, "  network:", "  ports: {gossip: 70000}\n  network:", []string{
			`18:19: spec.ports.gossip: 70000 is out of range: must be between 0 and 65535 (remove it, or use a whole number in that range)`,
		}},
		{"passed on", good, "    version: v1.36.3", "    version: v1.36.3\n    kubelet: {maxPods: 200, kind: x, failCgroupV1: .nan}\n    ignorePreflightErrors: [SystemVerification]\n    skipPhases: [addon/coredns]", []string{
			"15:24: warning: spec.kubernetes.kubelet.maxPods: is passed to KubeletConfiguration without validation (errors are only detected when servers boot)",
			"15:35: spec.kubernetes.kubelet.kind: is set by muster (remove it)",
			`15:52: spec.kubernetes.kubelet.failCgroupV1: unsupported value ".nan" (remove it, or use a string, a number, a boolean, a list or a mapping)`,
			`16:29: warning: spec.kubernetes.ignorePreflightErrors[0]: kubeadm will ignore failures of the preflight check "SystemVerification" (fix the underlying problem instead, if possible)`,
			`17:18: warning: spec.kubernetes.skipPhases[0]: kubeadm init will skip the phase "addon/coredns" (you must provide the resources that this phase creates)`,
		}},
		{"containerd and unsafe", good, "  network:", "  containerd: {extra: {io.containerd.cri.v1.runtime: {restrict_oom_score_adj: true}}}\n  unsafe: {stateFilesystem: yes}\n  network:", []string{
			"18:54: warning: spec.containerd.extra.io.containerd.cri.v1.runtime: is passed to containerd without validation (errors are only detected when servers boot)",
			"19:29: warning: spec.unsafe.stateFilesystem: votes are lost when a server loses power, which can result in two separate clusters (use it only on test servers)",
		}},
		{"containerd's plugins of before", good, "  network:", `  containerd:
    extra:
      io.containerd.grpc.v1.cri:
        stream_idle_timeout: 4h
        sandbox_image: m/pause:3
        cni: {max_conf_num: 2}
        max_concurrent_downloads: 5
        containerd: {snapshotter: native, default_runtime_name: x}
        registry: {mirrors: {docker.io: {endpoint: [http://m]}}}
      io.containerd.monitor.v1.cgroups: {no_prometheus: true}
  network:`, []string{
			"21:30: warning: spec.containerd.extra.io.containerd.grpc.v1.cri.stream_idle_timeout: is passed to containerd without validation (errors are only detected when servers boot)",
			"22:24: warning: spec.containerd.extra.io.containerd.grpc.v1.cri.sandbox_image: has no effect: containerd 2 moved this setting to io.containerd.cri.v1.images (use io.containerd.cri.v1.images: {pinned_images: {sandbox: IMAGE}})",
			"23:14: warning: spec.containerd.extra.io.containerd.grpc.v1.cri.cni: has no effect: containerd 2 moved this setting to io.containerd.cri.v1.runtime (use io.containerd.cri.v1.runtime: {cni: …})",
			"24:35: warning: spec.containerd.extra.io.containerd.grpc.v1.cri.max_concurrent_downloads: has no effect: containerd 2 moved this setting to io.containerd.cri.v1.images (use io.containerd.cri.v1.images: {max_concurrent_downloads: …})",
			"25:35: warning: spec.containerd.extra.io.containerd.grpc.v1.cri.containerd.snapshotter: has no effect: containerd 2 moved this setting to io.containerd.cri.v1.images (use io.containerd.cri.v1.images: {snapshotter: …})",
			"25:65: warning: spec.containerd.extra.io.containerd.grpc.v1.cri.containerd.default_runtime_name: has no effect: containerd 2 moved this setting to io.containerd.cri.v1.runtime (use io.containerd.cri.v1.runtime: {containerd: {default_runtime_name: …}})",
			`26:29: warning: spec.containerd.extra.io.containerd.grpc.v1.cri.registry.mirrors: has no effect: containerd 2 moved registry settings to io.containerd.cri.v1.images, and rejects mirrors together with config_path, which muster sets (use spec.registries, or io.containerd.cri.v1.images: {registry: {config_path: "", mirrors: …}})`,
			"27:41: warning: spec.containerd.extra.io.containerd.monitor.v1.cgroups: has no effect: containerd 2 renamed this plugin to io.containerd.monitor.task.v1.cgroups (rename it to io.containerd.monitor.task.v1.cgroups)",
		}},
		{"mirrors that containerd refuses, and nothing", good, "  network:", "  containerd: {extra: {io.containerd.cri.v1.images: {registry: {mirrors: {docker.io: {endpoint: [http://m]}}}, snapshotter: null}}}\n  network:", []string{
			"18:53: warning: spec.containerd.extra.io.containerd.cri.v1.images: is passed to containerd without validation (errors are only detected when servers boot)",
			`18:74: spec.containerd.extra.io.containerd.cri.v1.images.registry.mirrors: containerd rejects mirrors together with config_path, which muster sets to /etc/containerd/certs.d, so image pulls would fail on every server (remove it; spec.registries configures mirrors, and config_path: "" next to this key turns that off)`,
			"18:125: spec.containerd.extra.io.containerd.cri.v1.images.snapshotter: null values are not supported in the containerd configuration (remove it)",
		}},
		{"mirrors as containerd takes them", good, "  network:", "  containerd: {extra: {io.containerd.cri.v1.images: {registry: {config_path: '', mirrors: {docker.io: {endpoint: [http://m]}}}}}}\n  network:", []string{
			"18:53: warning: spec.containerd.extra.io.containerd.cri.v1.images: is passed to containerd without validation (errors are only detected when servers boot)",
		}},
		{"secret", good, "spec:", "secret: c2VjcmV0\nspec:", []string{
			"4:9: secret: must not be set in the cluster file, which is meant to be shared (remove it; `userdata init` writes the secret to NAME.secret, and `userdata render` adds it)",
		}},
		{"overlay", good, "  servers:", "  static:\n    - {match: {hostname: a}, tags: [x]}\n    - {match: {all: true}, bgpNeighbors: [{customerAS: 1, peerAS: 2, peerIPs: [10.99.1.1]}]}\n  servers:", nil},
		{"overlay, the same for all", good, "  servers:", "  static:\n    - {match: {all: true}, id: x, hostname: a, addresses: [{address: 10.0.0.1/31}]}\n  servers:", []string{
			"9:32: spec.static[0].id: cannot be set in an entry that matches all servers (remove it; it belongs in a separate entry for that server)",
			"9:45: spec.static[0].hostname: cannot be set in an entry that matches all servers (remove it; it belongs in a separate entry for that server)",
			"9:59: spec.static[0].addresses: cannot be set in an entry that matches all servers (remove it; it belongs in a separate entry for that server)",
		}},
		{"ec2 tells no neighbours", good, "platform: packet", "platform: ec2", []string{
			`4:1: spec.static: is missing (add {match: {all: true}, bgpNeighbors: [{customerAS: 65000, peerAS: 65530, peerIPs: [169.254.255.1], multihop: true}]} to spec.static with your routers' AS numbers and addresses, or remove spec.network.elasticIPs and set spec.kubernetes.endpoint: {address: "147.75.194.92:6443", external: true} if something else provides that address; the ec2 platform does not report BGP neighbours)`,
		}},
		{"auto needs no url", good, "  platform: packet\n  metadata: {url: \"http://169.254.169.254\"}\n", "  platform: auto\n", nil},
		{"cloudinit reads a file", good, "platform: packet", "platform: cloudinit", []string{
			"7:19: spec.metadata.url: is not used with platform: cloudinit, which reads a file (remove it, or set platform to match the metadata service at this URL)",
		}},
		{"static, nothing said", staticFile, "      id: one\n      hostname: cp1\n", "", []string{
			"9:7: spec.static[0].hostname: is missing (for example hostname: cp1)",
			"9:7: spec.static[0].id: is missing (for example id: cp1)",
		}},
		{"static, metadata", staticFile, "  platform: static", "  platform: static\n  metadata: {url: http://x}", []string{
			"7:13: spec.metadata: is not used with platform: static (remove it, or set platform to the type of your metadata service)",
		}},
		{"static, too few", staticFile, "expect: 1, controlPlanes: 1", "expect: 2, controlPlanes: 1", []string{
			"4:1: spec.discovery: is missing (set spec.discovery: [{subnet: private}], or list private addresses of servers in its static key; 2 servers need it to find each other)",
			"9:5: spec.static: describes 1 server, but 2 servers are expected (set spec.servers.expect: 1, or add an entry for every server that receives this user-data)",
		}},
		{"static, none", staticFile, "  platform: static", "  platform: static\n  discovery: [{}]", []string{
			"7:15: spec.discovery[0].static: is missing (set spec.discovery[0].subnet: private, or set one of static, dns, multicast, packetAPI and eip)",
		}},
		{"static, gateway", staticFile, "gateway: 10.99.14.8", "gateway: 10.99.14.7", []string{
			"13:45: spec.static[0].addresses[0].gateway: 10.99.14.7 is not in 10.99.14.8/31, so the server cannot reach it (use the router's address in that subnet, such as 10.99.14.8; also check the prefix length)",
		}},
		{"static, public only", staticFile, "gateway: 10.99.14.8", "public: true", []string{
			"13:9: spec.static[0].addresses: all addresses are public, but muster only listens on private addresses (remove spec.static[0].addresses[0].public, or add the private address; servers without a private network need network.nodeAddress: public)",
		}},
		{"static, match", staticFile, "{hostname: cp1}", "{hostname: cp1, mac: 52:54}", []string{
			"9:14: spec.static[0].match: has 2 match criteria, expected exactly one (remove spec.static[0].match.mac, or remove spec.static[0].match.hostname)",
			`9:35: spec.static[0].match.mac: "52:54" is not a valid MAC address (for example 52:54:00:12:34:56)`,
		}},
		{"static, neighbours", staticFile, "customerAS: 65000, peerAS: 65530, peerIPs: [169.254.255.1, 169.254.255.2], md5: hunter2", "customerAS: 0, peerAS: -1, peerIPs: [169.254.255.1, fe80::1], md5: 12345", []string{
			"15:24: spec.static[0].bgpNeighbors[0].customerAS: AS 0 is reserved (RFC 7607) (for example 65000)",
			`15:35: spec.static[0].bgpNeighbors[0].peerAS: -1 is out of range: must be between 0 and 4294967295 (for example 65530)`,
			"15:64: spec.static[0].bgpNeighbors[0].peerIPs[1]: fe80::1 and 169.254.255.1 are in different address families (remove it; each address family needs its own bgpNeighbors entry)",
		}},
		{"static, duplicates", staticFile, "  kubernetes: {", "    - match: {mac: '52:54:00:12:34:56'}\n      id: one\n      hostname: cp1\n      addresses: [{address: 10.99.14.9/31}]\n  kubernetes: {", []string{
			`17:11: spec.static[1].id: "one" is already used by static[0] (use one-2)`,
			`18:17: spec.static[1].hostname: "cp1" is already used by static[0] (use cp1-2)`,
			`19:29: spec.static[1].addresses[0].address: "10.99.14.9" is already used by static[0] (use the server's own address)`,
		}},
		{"two entries for one server", staticFile, "  kubernetes:", "    - {match: {mac: 52-54-00-AB-00-01}, id: two, hostname: cp2, addresses: [{address: 10.99.14.11/31}]}\n    - {match: {mac: \"52:54:00:ab:00:01\"}, id: three, hostname: cp3, addresses: [{address: 10.99.14.13/31}]}\n  kubernetes:", []string{
			`17:21: spec.static[2].match.mac: "52:54:00:ab:00:01" is already used by static[1] (use the server's own MAC address)`,
		}},
		{"chosen by what is unknown", staticFile, "match: {hostname: cp1}", "match: {serial: 7XQ2}", []string{
			"9:15: spec.static[0].match.serial: unknown key (remove it; valid keys: hostname, mac, address, all)",
		}},
		{"eligible is a server with a wrong name", strings.Replace(staticFile, "controlPlanes: 1", "controlPlanes: 1, eligible: {hostname: cp*}", 1), "hostname: cp1\n", "hostname: cp_1\n", []string{
			`11:17: spec.static[0].hostname: "cp_1" is not a valid node name: invalid character '_': only a-z, 0-9, hyphens and dots are allowed (use cp-1)`,
		}},
		{"static, pods in its subnet", staticFile, "10.99.14.9/31, gateway: 10.99.14.8", "172.16.3.4/24, gateway: 172.16.3.1", []string{
			"13:21: spec.static[0].addresses[0].address: server cp1 subnet 172.16.3.0/24 overlaps pod range 172.16.0.0/12, which is the default (set spec.kubernetes.podSubnets: [10.244.0.0/16])",
		}},
		{"static, empty addresses", staticFile, "      addresses:\n        - {address: 10.99.14.9/31, gateway: 10.99.14.8}\n", "      addresses: []\n", []string{
			"12:7: spec.static[0].addresses: is missing (for example addresses: [{address: 10.99.14.9/31, gateway: 10.99.14.8}])",
		}},
		{"EIP twice", good, "    elasticIPs:\n", "    elasticIPs:\n      - {address: 147.75.194.92/32, on: control-planes}\n", []string{
			"21:19: spec.network.elasticIPs[1].address: Elastic IP 147.75.194.92 overlaps Elastic IP 147.75.194.92, defined on line 20 (remove spec.network.elasticIPs[1])",
		}},
		{"static, no neighbours", staticFile, "      bgpNeighbors:\n        - {customerAS: 65000, peerAS: 65530, peerIPs: [169.254.255.1, 169.254.255.2], md5: hunter2}\n", "  network: {elasticIPs: [{address: 147.75.194.92/32, on: control-planes}]}\n", []string{
			"9:5: spec.static: cannot announce the Elastic IPs: no server has a BGP neighbour (add {match: {all: true}, bgpNeighbors: [{customerAS: 65000, peerAS: 65530, peerIPs: [10.99.14.8]}]} to spec.static with your routers' AS numbers and addresses, or set spec.network.bgp.controlPlane: none)",
		}},
		{"no speaker of that name", good, "  network:", "  network:\n    bgp: {controlPlane: kubevib, services: metalb}", []string{
			`19:25: spec.network.bgp.controlPlane: unsupported value "kubevib" (did you mean kube-vip? allowed: builtin, kube-vip, none)`,
			`19:44: spec.network.bgp.services: unsupported value "metalb" (did you mean metallb? allowed: none, builtin, metallb, calico, cilium)`,
		}},
		{"kube-vip", good, "  network:", "  network:\n    bgp: {controlPlane: kube-vip}", nil},
		{"kube-vip without an EIP", staticFile, "  kubernetes:", "  network: {bgp: {controlPlane: kube-vip}}\n  kubernetes:", []string{
			"15:92: warning: spec.static[0].bgpNeighbors[0].md5: kube-vip exposes the password in its pod's environment to anyone who can read pods in kube-system (set spec.network.bgp.controlPlane: builtin, which does not expose the password)",
			"16:33: spec.network.bgp.controlPlane: kube-vip requires the endpoint to be an Elastic IP (use none)",
		}},
		{"kube-vip and an endpoint of others", good, "    endpoint: 147.75.194.92:6443\n    podSubnets: [172.16.0.0/12]\n    serviceSubnets: [192.168.0.0/16]\n  network:\n", "    endpoint: {address: 'api.example.net:6443', external: true}\n  network:\n    bgp: {controlPlane: kube-vip}\n", []string{
			"17:25: spec.network.bgp.controlPlane: kube-vip requires the endpoint to be an Elastic IP (set spec.kubernetes.endpoint: 147.75.194.92:6443, or use none)",
		}},
		{"kube-vip and two EIPs", good, "    elasticIPs:\n", "    bgp: {controlPlane: kube-vip}\n    elasticIPs:\n      - {address: 147.75.194.93/32, on: control-planes}\n", []string{
			"22:9: spec.network.elasticIPs[1]: kube-vip can announce only one address, but 2 are configured (set spec.network.bgp.controlPlane: builtin, which announces all of them, or keep only the endpoint's address)",
		}},
		{"kube-vip too old", good, "  network:", "  network:\n    bgp: {controlPlane: kube-vip, kubeVIP: {image: ghcr.io/kube-vip/kube-vip:v0.8.10}}", []string{
			"19:52: spec.network.bgp.kubeVIP.image: kube-vip v0.8.10 keeps announcing the endpoint after the API server has failed (use ghcr.io/kube-vip/kube-vip:v1.2.3; v1.2.0 is the oldest supported release)",
		}},
		{"kube-vip newer than known", good, "  network:", "  network:\n    bgp: {controlPlane: kube-vip, kubeVIP: {image: mirror.example.net:5000/kube-vip:v1.3.0}}", []string{
			"19:52: warning: spec.network.bgp.kubeVIP.image: kube-vip v1.3.0 is newer than this release of muster supports (use mirror.example.net:5000/kube-vip:v1.2.3; muster generates configuration for v1.2)",
		}},
		{"kube-vip of no release", good, "  network:", "  network:\n    bgp: {controlPlane: kube-vip, kubeVIP: {image: ghcr.io/kube-vip/kube-vip:latest}}", []string{
			`19:52: spec.network.bgp.kubeVIP.image: "latest" is not a kube-vip release tag, so muster cannot determine which settings it supports (use ghcr.io/kube-vip/kube-vip:v1.2.3; a digest may follow the tag)`,
		}},
		{"kube-vip without a tag", good, "  network:", "  network:\n    bgp: {controlPlane: kube-vip, kubeVIP: {image: ghcr.io/kube-vip/kube-vip}}", []string{
			`19:52: spec.network.bgp.kubeVIP.image: "ghcr.io/kube-vip/kube-vip" must be an image reference with a registry and a tag (use ghcr.io/kube-vip/kube-vip:v1.2.3)`,
		}},
		{"kube-vip with a digest", good, "  network:", "  network:\n    bgp: {controlPlane: kube-vip, kubeVIP: {image: 'ghcr.io/kube-vip/kube-vip:v1.2.0@sha256:e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855'}}", nil},
		{"image of kube-vip without kube-vip", good, "  network:", "  network:\n    bgp: {kubeVIP: {image: ghcr.io/kube-vip/kube-vip:v1.2.3}}", []string{
			"19:20: spec.network.bgp.kubeVIP: requires controlPlane: kube-vip, but controlPlane is set to builtin (remove it, or set spec.network.bgp.controlPlane: kube-vip)",
		}},
		{"kube-vip and a password that it cannot read", staticFile, "md5: hunter2}\n", "md5: 'hunter:2'}\n  network:\n    bgp: {controlPlane: kube-vip}\n    elasticIPs: [{address: 147.75.194.92/32, on: control-planes}]\n", []string{
			"15:92: spec.static[0].bgpNeighbors[0].md5: the password contains a colon or a comma, which kube-vip cannot parse (set spec.network.bgp.controlPlane: builtin, or change the password on both the router and the server)",
			"17:25: spec.network.bgp.controlPlane: kube-vip requires the endpoint to be an Elastic IP (set spec.kubernetes.endpoint: 147.75.194.92:6443, or use none)",
		}},
		{"kube-vip shows the password", staticFile, "  kubernetes: {version: v1.37.0}\n", "  network:\n    bgp: {controlPlane: kube-vip}\n    elasticIPs: [{address: 147.75.194.92/32, on: control-planes}]\n  kubernetes: {version: v1.37.0, endpoint: '147.75.194.92:6443'}\n", []string{
			"15:92: warning: spec.static[0].bgpNeighbors[0].md5: kube-vip exposes the password in its pod's environment to anyone who can read pods in kube-system (set spec.network.bgp.controlPlane: builtin, which does not expose the password)",
		}},
		{"two sessions with one router", staticFile, "md5: hunter2}\n", "md5: hunter2}\n        - {customerAS: 65001, peerAS: 65530, peerIPs: [169.254.255.2]}\n", []string{
			"16:56: spec.static[0].bgpNeighbors[1].peerIPs[0]: 169.254.255.2 is already a neighbour in spec.static[0].bgpNeighbors[0].peerIPs[1] (remove spec.static[0].bgpNeighbors[1]; a router accepts one session per server)",
		}},
		{"pools", good, "  network:", "  network:\n    bgp: {services: metallb}\n    loadBalancer:\n      pools:\n        - {name: public, addresses: [147.75.40.8/29, 2604:1380:1::/64]}\n        - {name: global, addresses: [147.75.40.16/32], manual: true}", nil},
		{"services without a pool", good, "  network:", "  network:\n    bgp: {services: calico}", []string{
			"18:3: spec.network.loadBalancer.pools: is missing (set spec.network.loadBalancer.pools: [{name: public, addresses: [147.75.40.8/29]}] with your own range, or remove spec.network.bgp.services)",
		}},
		{"pools without services", good, "  network:", "  network:\n    loadBalancer: {pools: [{name: public, addresses: [147.75.40.8/29]}]}", []string{
			"19:27: spec.network.loadBalancer.pools: no speaker is configured to assign and announce these addresses (set spec.network.bgp.services: builtin, or remove it)",
		}},
		{"namespace without services", good, "  network:", "  network:\n    bgp: {namespace: metallb-system}", []string{
			"19:22: spec.network.bgp.namespace: only applies to a speaker that you install yourself, but network.bgp.services is set to none (remove it, or set spec.network.bgp.services to metallb, calico or cilium)",
		}},
		{"services where every server is a control plane", staticFile, "  kubernetes:", "  network:\n    bgp: {services: metallb}\n    loadBalancer: {pools: [{name: a, addresses: [147.75.40.8/29]}]}\n  kubernetes:", []string{
			"17:21: warning: spec.network.bgp.services: Services will not be announced until a worker joins: every server is a control plane, and MetalLB skips control planes because kubeadm labels them node.kubernetes.io/exclude-from-external-load-balancers (set spec.servers.workloads: all)",
		}},
		{"services where every server announces the EIP", strings.Replace(good, "expect: 5", "expect: 3", 1), "  network:", "  network:\n    bgp: {services: metallb}\n    loadBalancer: {pools: [{name: a, addresses: [147.75.40.8/29]}]}", []string{
			"19:21: warning: spec.network.bgp.services: Services will not be announced until a worker joins: every server is a control plane, and the builtin speaker already uses the control planes' BGP sessions for the Elastic IPs (raise spec.servers.expect above controlPlanes)",
		}},
		{"pools, wrong", good, "  network:", "  network:\n    bgp: {services: cilium, namespace: Kube_System}\n    loadBalancer:\n      pools:\n        - {name: pub_ic, addresses: [147.75.40.9/29, 169.254.255.0/24, 11.0.0.0/8]}\n        - {name: a, addresses: []}\n        - {name: a, addresses: [fe80::/64]}", []string{
			`19:40: spec.network.bgp.namespace: "Kube_System" is not a valid DNS label (use kube-system)`,
			`22:18: spec.network.loadBalancer.pools[0].name: "pub_ic" is not a valid DNS label (use pub-ic)`,
			"22:38: spec.network.loadBalancer.pools[0].addresses[0]: 147.75.40.9/29 has host bits set (use 147.75.40.8/29)",
			"22:54: spec.network.loadBalancer.pools[0].addresses[1]: 169.254.255.0/24 cannot be announced (remove spec.network.loadBalancer.pools[0].addresses[1], or use a range that the routers route to the servers)",
			"22:72: spec.network.loadBalancer.pools[0].addresses[2]: 11.0.0.0/8 is too large for a pool (use 11.0.0.0/12 or a smaller range)",
			"23:21: spec.network.loadBalancer.pools[1].addresses: is missing (for example addresses: [147.75.40.8/29]; only a pool with `via: nodes` needs none)",
			`24:18: spec.network.loadBalancer.pools[2].name: "a" is already used by pools[1] (use a-3)`,
			"24:33: spec.network.loadBalancer.pools[2].addresses[0]: fe80::/64 cannot be announced (remove spec.network.loadBalancer.pools[2], or use a range that the routers route to the servers)",
		}},
		{"pools overlap", good, "  network:", "  network:\n    bgp: {services: cilium}\n    loadBalancer:\n      pools:\n        - {name: a, addresses: [172.16.1.0/24, 192.168.0.0/24]}\n        - {name: b, addresses: [147.75.194.92/31, 10.99.14.8/29]}\n        - {name: c, addresses: [147.75.194.93/32]}", []string{
			"12:16: spec.discovery[0].static[0]: discovery address 10.99.14.9 overlaps pool range 10.99.14.8/29, defined on line 23 (remove spec.network.loadBalancer.pools[1].addresses[1], or use addresses that do not overlap)",
			"12:28: spec.discovery[0].static[1]: discovery address 10.99.14.11 overlaps pool range 10.99.14.8/29, defined on line 23 (remove spec.network.loadBalancer.pools[1].addresses[1], or use addresses that do not overlap)",
			"22:33: spec.network.loadBalancer.pools[0].addresses[0]: pool range 172.16.1.0/24 overlaps pod range 172.16.0.0/12, defined on line 16 (set spec.kubernetes.podSubnets: [10.244.0.0/16])",
			"22:48: spec.network.loadBalancer.pools[0].addresses[1]: pool range 192.168.0.0/24 overlaps service range 192.168.0.0/16, defined on line 17 (set spec.kubernetes.serviceSubnets: [10.96.0.0/16])",
			"23:33: spec.network.loadBalancer.pools[1].addresses[0]: pool range 147.75.194.92/31 overlaps Elastic IP 147.75.194.92, defined on line 26 (remove spec.network.loadBalancer.pools[1].addresses[0], or use addresses that do not overlap)",
			"24:33: spec.network.loadBalancer.pools[2].addresses[0]: pool range 147.75.194.93 overlaps pool range 147.75.194.92/31, defined on line 23 (remove spec.network.loadBalancer.pools[2], or use addresses that do not overlap)",
		}},
		{"pools and the subnets of servers", staticFile, "  kubernetes:", "  network:\n    bgp: {services: metallb}\n    loadBalancer: {pools: [{name: a, addresses: [10.99.14.8/32]}, {name: b, addresses: [10.99.14.9/32]}]}\n  kubernetes:", []string{
			"13:21: spec.static[0].addresses[0].address: server cp1 subnet 10.99.14.8/31 overlaps pool range 10.99.14.9, defined on line 18 (remove spec.network.loadBalancer.pools[1], or use addresses that do not overlap)",
			"17:21: warning: spec.network.bgp.services: Services will not be announced until a worker joins: every server is a control plane, and MetalLB skips control planes because kubeadm labels them node.kubernetes.io/exclude-from-external-load-balancers (set spec.servers.workloads: all)",
		}},
		{"Calico on control planes alone", staticFile, "  kubernetes:", "  network:\n    bgp: {services: calico}\n    loadBalancer: {pools: [{name: a, addresses: [147.75.40.8/29]}]}\n  kubernetes:", nil},
		{"Cilium on control planes alone", staticFile, "  kubernetes:", "  network:\n    bgp: {services: cilium}\n    loadBalancer: {pools: [{name: a, addresses: [147.75.40.8/29]}]}\n  kubernetes:", nil},
		{"Cilium beside our own speaker", staticFile, "  kubernetes:", "  network:\n    elasticIPs: [{address: 147.75.194.92/32, on: control-planes}]\n    bgp: {services: cilium}\n    loadBalancer: {pools: [{name: a, addresses: [147.75.40.8/29]}]}\n  kubernetes:", []string{
			"18:21: warning: spec.network.bgp.services: Services will not be announced until a worker joins: every server is a control plane, and the builtin speaker already uses the control planes' BGP sessions for the Elastic IPs (raise spec.servers.expect above controlPlanes)",
		}},
		{"pools without a neighbour of the family", staticFile, "  kubernetes:", "  network:\n    bgp: {services: metallb}\n    loadBalancer: {pools: [{name: a, addresses: [147.75.40.8/29, 2604:1380:1::/64]}]}\n  kubernetes:", []string{
			"17:21: warning: spec.network.bgp.services: Services will not be announced until a worker joins: every server is a control plane, and MetalLB skips control planes because kubeadm labels them node.kubernetes.io/exclude-from-external-load-balancers (set spec.servers.workloads: all)",
			"18:66: spec.network.loadBalancer.pools[0].addresses[1]: cannot announce 2604:1380:1::/64: no server has an IPv6 neighbour (add an entry with IPv6 peerIPs to bgpNeighbors on the servers that announce it, or remove spec.network.loadBalancer.pools[0].addresses[1])",
		}},
		{"services without any neighbour", staticFile, "      bgpNeighbors:\n        - {customerAS: 65000, peerAS: 65530, peerIPs: [169.254.255.1, 169.254.255.2], md5: hunter2}\n", "  network:\n    bgp: {services: metallb}\n    loadBalancer: {pools: [{name: a, addresses: [147.75.40.8/29]}]}\n", []string{
			"9:5: spec.static: cannot announce the pools: no server has a BGP neighbour (add {match: {all: true}, bgpNeighbors: [{customerAS: 65000, peerAS: 65530, peerIPs: [10.99.14.8]}]} to spec.static with your routers' AS numbers and addresses, or remove spec.network.bgp.services and spec.network.loadBalancer)",
			"15:21: warning: spec.network.bgp.services: Services will not be announced until a worker joins: every server is a control plane, and MetalLB skips control planes because kubeadm labels them node.kubernetes.io/exclude-from-external-load-balancers (set spec.servers.workloads: all)",
		}},
		{"EIP without a neighbour of the family", staticFile, "  kubernetes:", "  network: {elasticIPs: [{address: '2604:1380:1::92/128', on: control-planes}]}\n  kubernetes:", []string{
			"16:36: spec.network.elasticIPs[0].address: cannot announce 2604:1380:1::92/128: no server has an IPv6 neighbour (add an entry with IPv6 peerIPs to bgpNeighbors on the servers that announce it, or remove spec.network.elasticIPs[0])",
		}},
		{"firewall", good, "  network:", "  network:\n    firewall: {mode: on, trusted: [198.18.0.0/15], apiServerFrom: [185.1.2.0/24, '2a02::/16'], allow: [{port: 30443, from: [0.0.0.0/0, '::/0']}, {port: 30000, through: 32767, from: [185.1.2.3/32]}, {port: 9760, from: [185.1.2.3/32]}, {port: 2379, through: 2380, from: [185.1.2.3/32]}]}", nil},
		{"firewall off", good, "  network:", "  network:\n    firewall: {mode: off}", nil},
		{"firewall off, and what only an active one reads", good, "  network:", "  network:\n    firewall: {mode: off, trusted: [198.18.0.0/15], apiServerFrom: [185.1.2.0/24], allow: [{port: 30443, from: [0.0.0.0/0]}]}", []string{
			`19:36: spec.network.firewall.trusted: cannot be set when the firewall mode is off (remove it, or set spec.network.firewall.mode: "on")`,
			`19:68: spec.network.firewall.apiServerFrom: cannot be set when the firewall mode is off (remove it, or set spec.network.firewall.mode: "on")`,
			`19:91: spec.network.firewall.allow: cannot be set when the firewall mode is off (remove it, or set spec.network.firewall.mode: "on")`,
		}},
		{"firewall on, as PyYAML writes it", good, "  network:", "  network:\n    firewall: {mode: true}", nil},
		{"firewall that trusts everybody", good, "  network:", "  network:\n    firewall: {trusted: [0.0.0.0/0]}", []string{
			"19:26: spec.network.firewall.trusted[0]: 0.0.0.0/0 matches every address, which effectively disables the firewall (remove it, or use your servers' ranges; mode: off disables the firewall)",
		}},
		{"firewall with host bits", good, "  network:", "  network:\n    firewall: {apiServerFrom: [185.1.2.3/24]}", []string{
			"19:32: spec.network.firewall.apiServerFrom[0]: 185.1.2.3/24 has host bits set (use 185.1.2.0/24, or 185.1.2.3/32 for a single address)",
		}},
		{"firewall and the API server without an endpoint", staticFile, "  kubernetes:", "  network: {firewall: {apiServerFrom: [185.1.2.0/24]}}\n  kubernetes:", []string{
			"16:39: spec.network.firewall.apiServerFrom: has no effect without an endpoint (remove it, or open port 6443 with network.firewall.allow)",
		}},
		{"firewall opens what is not guarded", good, "  network:", "  network:\n    firewall: {allow: [{port: 22, from: [185.1.2.0/24]}, {port: 32000, through: 32768, from: [185.1.2.0/24]}]}", []string{
			"19:31: spec.network.firewall.allow[0].port: port 22 is not protected by the firewall, so it needs no rule (remove spec.network.firewall.allow[0]; the protected ports are 6443, 10250, 2379 to 2381, the ports in spec.ports, and 30000 to 32767)",
			"19:65: spec.network.firewall.allow[1].port: port 32768 is not protected by the firewall, so it needs no rule (set spec.network.firewall.allow[1].through: 32767; the protected ports are 6443, 10250, 2379 to 2381, the ports in spec.ports, and 30000 to 32767)",
		}},
		{"firewall opens backwards, to nobody", good, "  network:", "  network:\n    firewall: {allow: [{port: 30443, through: 30400, from: [185.1.2.0/24]}, {port: 30443}]}", []string{
			"19:47: spec.network.firewall.allow[0].through: 30400 is lower than the first port, 30443 (remove it, or set spec.network.firewall.allow[0].port: 30400 and use 30443)",
			"19:77: spec.network.firewall.allow[1].from: is missing (for example from: [0.0.0.0/0])",
		}},
		{"empty file", good, good, "", []string{
			"1:1: the file is empty (create a cluster file with `userdata init NAME`)",
		}},
	}
}
