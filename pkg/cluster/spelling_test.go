package cluster

import (
	"archive/zip"
	"fmt"
	"go/build"
	"net/netip"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"gopkg.in/yaml.v3"
	"pgregory.net/rapid"

	"github.com/mustermetal/muster/pkg/device"
)

// spelt is a valid file in which «A¦B¦C» stands for the canonical form A and its other spellings,
// and ‹A› for A in any letter case.
const spelt = `apiVersion: ‹muster/v1alpha1›
kind: ‹Cluster›
metadata: {name: ‹k8s-lab›}
spec:
  id: «‹5b0c6d1f9e2a47b88c3d4e5f60718293›¦‹5b0c6d1f-9e2a-47b8-8c3d-4e5f60718293›»
  platform: «‹cloudinit›¦‹cloud-init›»
  metadata: {deadline: «5m¦‹5 minutes›¦300s», requireBGP: «false¦"‹false›"¦‹no›¦'‹off›'»}
  static:
    - match: {mac: «"52:54:00:ab:cd:ef"¦‹525400abcdef›¦‹5254-00ab-cdef›¦‹525400-abcdef›»}
      tags: «[Rack=7]¦Rack=7»
      addresses:
        - «{address: 10.99.14.9/24}¦10.99.14.9/24¦10.99.14.9 255.255.255.0¦{address: 10.99.14.9/255.255.255.0}»
        - {address: 88.99.1.11/«32¦255.255.255.255», gateway: 88.99.1.1«¦/32», public: «true¦"‹yes›"»}
      bgpNeighbors:
        «- ¦»{customerAS: «65000¦"65000"¦‹as›65000», peerAS: 65530, peerIPs: «[169.254.255.1, 169.254.255.2]¦169.254.255.1-2»}
  servers:
    expect: «5¦"5"»
    controlPlanes: 3
    workloads: ‹all›
    eligible: {list: «[cp1, cp2, cp3]¦"cp1, cp2,cp3"»}
    electors: «[‹9c1f0b7e52d4a8836e07c5b1d2f94a60›]¦‹9c1f0b7e52d4a8836e07c5b1d2f94a60›»
    replace: {by: ‹operator›, after: «24h¦‹1d›¦‹1 day›»}
    enrol: {by: ‹known›, hardware: ["«‹sha256:›¦»‹DIGEST›"]}
  discovery:
    - static: «[10.99.14.9, 10.99.14.10, 10.99.14.11]¦[10.99.14.9/32, 10.99.14.10-11]¦10.99.14.9 - 10.99.14.11¦10.99.14.9,10.99.14.10,10.99.14.11»
    - subnet: ‹private›
    - «subnet: 10.99.15.8/29
    - subnet: 10.99.15.16/32¦subnet: 10.99.15.8-10.99.15.16»
  agent: {urls: ["‹https›://mirror.corp.net/Agent_ARCH"], sha256: {«‹amd64›¦‹x86_64›»: "«¦sha256:»‹DIGEST›"}}
  artifacts:
    mirrors: [‹publishers›, "‹http›://10.0.0.5/Mirror"]
    architectures: «[‹amd64›, ‹arm64›]¦x86_64,aarch64»
    versions: {containerd: «‹v›¦»2.3.8, runc: «v¦»1.5.3}
  proxy:
    https: "«http://¦»proxy.corp.net:3128"
    noProxy: «[.corp.net, 10.1.0.0/31, 10.1.0.2/32]¦.corp.net,10.1.0.0-10.1.0.2»
  kubernetes:
    version: «‹v›¦»1.36.3
    endpoint: «147.75.194.92:6443¦147.75.194.92¦‹https›://147.75.194.92:6443/¦https://147.75.194.92¦{address: 147.75.194.92}»
    podSubnets: «[172.16.0.0/12, "fd00:1::/56"]¦172.16.0.0/12,fd00:1::/56¦[172.16.0.0-172.31.255.255, "‹fd00›:1::/56"]»
    serviceSubnets: [192.168.0.0/«16¦255.255.0.0», "fd00:2::/108"]
    dnsDomain: ‹cluster.local›«¦.»
    certSANs: [‹api.corp.net›«¦.», "‹*.corp.net›"]
    imageRepository: ‹mirror.corp.net›/k8s«¦/»
    featureGates: «{ContainerCheckpoint: false}¦{ContainerCheckpoint: "false"}¦ContainerCheckpoint=false¦[ContainerCheckpoint=False]»
    nodes:
      - match: {role: «‹control-plane›¦‹controlplane›¦control-planes»}
        labels: «{Rack: "7", gpu: ""}¦Rack=7,gpu=¦[Rack=7, gpu=]»
        taints: «[{key: Use, value: GPU, effect: ‹NoSchedule›}, {key: b, effect: NoExecute}]¦["Use=GPU:‹NoSchedule›", "b:NoExecute"]¦Use=GPU:NoSchedule,b=:NoExecute¦{Use: "GPU:NoSchedule", b: NoExecute}»
    apiServer:
      extraArgs: «[{name: «¦--»‹v›, value: 4}, {name: profiling, value: "true"}]¦[--v=4, --profiling]¦[v=4, "--profiling true"]¦{v: 4, --profiling: true}¦[{v: [4]}, '--profiling="true"']»
      extraVolumes: [{name: ‹hook›, hostPath: /etc/Hook, mountPath: /etc/Hook, pathType: ‹DirectoryOrCreate›}]
    etcd:
      extraArgs: «[{name: quota-backend-bytes, value: «8589934592¦‹8Gi›»}]¦--quota-backend-bytes=8GiB¦{quota-backend-bytes: 8Gi}»
    audit:
      maxAge: «28¦‹28d›¦4 weeks»
      maxSize: «1024¦‹1Gi›¦1024MB»
      policy: {«¦metadata: {name: default}, »kind: ‹Policy›, omitStages: «[‹RequestReceived›]¦RequestReceived», rules: [{level: ‹Metadata›}]}
  network:
    elasticIPs: «[{address: 147.75.194.92«/32¦», on: ‹control-plane›«s¦»}]¦147.75.194.92¦[147.75.194.92/32]»
    bgp: {controlPlane: «‹builtin›¦built-in», services: ‹builtin›}
    loadBalancer:
      pools: [{name: ‹lan›, addresses: «[10.30.1.10/31, 10.30.1.12/30, 10.30.1.16/32]¦[10.30.1.10-10.30.1.15, 10.30.1.16]¦10.30.1.10-16»}]
    firewall:
      mode: «‹on›¦true¦‹yes›»
      trusted: «[88.99.0.0/16]¦88.99.0.0 255.255.0.0»
      allow: [{«port: 30000, through: 30100¦port: 30000-30100», from: «[88.98.0.1/32]¦88.98.0.1»}]
  addons:
    - name: ‹storage›
      url: https://mirror.corp.net/Storage.yaml
      sha256: "‹DIGEST›"
      wait: [{rollout: «‹daemonset›¦ds¦daemonset.apps»/‹csi›, namespace: ‹storage›}, {crd: ‹volumes.corp.net›}]
  upkeep:
    reboots: ‹required›
    snapshots: {every: «168h¦‹1w›¦6d 24h»}
    window:
      - «{days: «[‹fri›, sat, sun, mon]¦‹fri-mon›¦[‹friday›, sa, Sun..Mon]¦"fri, weekends, mon"», from: «"02:00"¦‹2am›¦"02:00:00"», to: «"00:00"¦"24:00"¦12 AM», zone: ‹America/New_York›}¦‹Fri-Mon› 2:00-24:00 ‹America/New_York›¦Fri,Sat,Sun,Mon 2am to 12am America/New_York»
      - «{from: "22:30", to: "04:00"}¦22:30 - 4:00¦10:30pm-4am»
`

var (
	alternatives = regexp.MustCompile(`«[^«»]*»`)
	anyCase      = regexp.MustCompile(`‹[^›]*›`)
)

// spell writes spelt. choose returns a number below its argument; always 0 gives the canonical file.
func spell(choose func(int) int) string {
	file := strings.ReplaceAll(spelt, "DIGEST", strings.Repeat("9f86d081", 8))
	for alternatives.MatchString(file) {
		file = alternatives.ReplaceAllStringFunc(file, func(group string) string {
			forms := strings.Split(strings.Trim(group, "«»"), "¦")
			return forms[choose(len(forms))]
		})
	}
	return anyCase.ReplaceAllStringFunc(file, func(word string) string {
		word = strings.Trim(word, "‹›")
		at := choose(len(word))
		return []string{word, strings.ToUpper(word), strings.ToLower(word), strings.ToUpper(word[:at]) + word[at:]}[choose(4)]
	})
}

// outcome returns the encoded cluster and its problems, without their positions.
func outcome(t rapid.TB, file string) (string, []string) {
	c, problems := ParseUnlocked("c.yaml", []byte(file), Beside{})
	if err := Err(problems); err != nil {
		t.Fatalf("%v\n%s", err, file)
	}
	data, err := Marshal(c)
	if err != nil {
		t.Fatal(err)
	}
	var said []string
	for _, p := range problems {
		said = append(said, p.Message)
	}
	return string(data), slices.Sorted(slices.Values(said))
}

func TestSpellingsRenderAsTheCanonicalForm(t *testing.T) {
	schema := compiled(t)
	want, wantProblems := outcome(t, spell(func(int) int { return 0 }))
	check := func(tb rapid.TB, file string) {
		got, problems := outcome(tb, file)
		if diff := cmp.Diff(want, got) + cmp.Diff(wantProblems, problems); diff != "" {
			tb.Fatalf("(-canonical +respelt):\n%s\n%s", diff, file)
		}
		if err := schema.Validate(asJSON(t, file)); err != nil {
			tb.Fatalf("the schema refuses it: %v\n%s", err, file)
		}
	}
	check(t, want)
	for i := range 6 { // every alternative, whatever the seed
		check(t, spell(func(n int) int { return i % n }))
	}
	rapid.Check(t, func(t *rapid.T) {
		check(t, spell(func(n int) int { return rapid.IntRange(0, n-1).Draw(t, "form") }))
	})
}

// Earlier releases accepted these values, or they are case-sensitive.
func TestValuesThatKeepTheirSpelling(t *testing.T) {
	canonical := spell(func(int) int { return 0 })
	for old, kept := range map[string]string{
		"52:54:00:ab:cd:ef": "52-54-00-AB-CD-EF", "cp1,": "CP1,", "02:00": "2:00", "api.corp.net": "FD00::A",
		"http://proxy.corp.net": "HTTP://Proxy.corp.net", "[.corp.net": "[.Corp.net", "10.99.15.8/29": "FD00:0::/120",
		"/etc/Hook": "/etc/HOOK", "Agent_ARCH": "AGENT_ARCH", "Rack=7": "RACK=7",
	} {
		if got, _ := outcome(t, strings.Replace(canonical, old, kept, 1)); !strings.Contains(got, strings.Trim(kept, "[,")) {
			t.Errorf("%s was rewritten:\n%s", kept, got)
		}
	}
	c, problems := ParseSpec("c.yaml", []byte(good+"  proxy: {https: 'http://p:1', noProxy: [10.1.0.1-9]}\n"), Beside{})
	if got := c.Spec.Proxy.NoProxy; Err(problems) != nil || !slices.Equal(got, []string{"10.1.0.1-9"}) {
		t.Errorf("stored noProxy: %q, %v", got, problems)
	}
}

func TestAmbiguousSpellingsAreRefused(t *testing.T) {
	canonical := spell(func(int) int { return 0 })
	const pool = "[10.30.1.10/31, 10.30.1.12/30, 10.30.1.16/32]"
	for _, row := range []struct{ old, new, path, hint string }{
		{"{address: 10.99.14.9/24}", "10.99.14.9", "addresses[0].address", "use 10.99.14.9/24"},
		{"[88.99.0.0/16]", "88.99.1.0", "trusted[0]", "use 88.99.1.0/24"},
		{"[88.98.0.1/32]", "0.0.0.0", "from[0]", "use 0.0.0.0/0"},
		{pool, "[10.30.1.10-16, 10.30.2.9-3]", "addresses[1]", "use 10.30.2.3-10.30.2.9"},
		{pool, "[10.30.1.10-16, 10.30.2.9/24]", "addresses[1]", "use 10.30.2.0/24"},
		{pool, "[10.30.1.10-16, 169.254.0.1-9]", "addresses[1]", "remove spec.network.loadBalancer.pools[0].addresses[1],"},
		{pool, "[" + strings.Repeat("'fd00::1-fd00:ffff::', ", 100) + "]", "addresses", "use CIDRs"},
		{"172.16.0.0/12", "172.16.0.0-172.30.0.0", "podSubnets[0]", "use 172.16.0.0/12"},
		{"10.99.14.11]", "10.98.0.1-10.98.255.1]", "static[2]", "use 10.98.0.1"},
		{"every: 168h", "every: 6", "every", "use 6m"},
		{"every: 168h", "every: 1M", "every", "use 1m"},
		{"[Rack=7]", "a b", "tags", `use ["a", "b"]`},
		{`{Rack: "7", gpu: ""}`, "[gpu]", "labels", `use {gpu: "true"}`},
		{"{key: b, effect: NoExecute}", "b=c", "taints[1]", "use b=c:NoSchedule"},
		{"{key: b, effect: NoExecute}", "b:NoSchedule-", "taints[1]", "remove it"},
		{`{from: "22:30", to: "04:00"}`, "Sat 2:00-5:00pm", "window[1]", `use "Sat 2:00pm-5:00pm"`},
		{`{from: "22:30", to: "04:00"}`, "Sat 10pm-2", "window[1]", `use "Sat 10pm-2am"`},
		{`{from: "22:30", to: "04:00"}`, "Sat 02:00-Sun 04:00", "window[1]", "use"},
		{"[88.99.0.0/16]", "88.99.0.1 255.0.255.0", "trusted[0]", ""},
		{"after: 24h", "after: 600", "after", "use 600s"},
		{"maxAge: 28", "maxAge: 36h", "maxAge", "use 2;"},
		{"maxSize: 1024", "maxSize: 500k", "maxSize", "use 1;"},
		{`{from: "22:30", to: "04:00"}`, "Sat", "window[1]", `use "Sat 02:00-05:00"`},
		{`{from: "22:30", to: "04:00"}`, "Sat 2-04:00", "window[1].from", `use "02:00"`},
		{"[fri, sat, sun, mon]", "[fri-sun, t]", "days[1]", "allowed: mon"},
		{"America/New_York", "localtime", "zone", "use UTC"},
		{"America/New_York", "posixrules", "zone", "use UTC"},
		{"America/New_York", "Local", "zone", "use UTC"},
		{"America/New_York", "UTC+02:00", "zone", "use Etc/GMT-2"},
		{"gateway: 88.99.1.1", "gateway: 'fd00::1'", "gateway", ""},
	} {
		_, problems := ParseUnlocked("c.yaml", []byte(strings.Replace(canonical, row.old, row.new, 1)), Beside{})
		problems = slices.DeleteFunc(problems, func(p Problem) bool { return p.Severity != SeverityError })
		if len(problems) != 1 || !strings.HasSuffix(problems[0].Path, row.path) || !strings.HasPrefix(problems[0].Hint, row.hint) {
			t.Errorf("%.60s: got %v, want one error at %s with the hint %q", row.new, problems, row.path, row.hint)
		}
	}
}

func TestEquivalentEdits(t *testing.T) {
	const (
		args   = "K.apiServer.extraArgs: "
		window = "upkeep.window: "
		s3     = "upkeep.snapshots: {recipients: [RECIPIENT], s3: {endpoint: 'https://s3.corp.net', secretName: a, "
	)
	schema := compiled(t)
	for _, row := range []struct{ key, written, canonical string }{
		{args, `['--a="b","c"']`, `[{name: a, value: "b,c"}]`},
		{args, `['--a={"b":"c"}']`, `[{name: a, value: '{"b":"c"}'}]`},
		{args, "{a: [B, C], oidc-required-claim: [b=1, c=2]}", `[{name: a, value: "B,C"}, oidc-required-claim=b=1, oidc-required-claim=c=2]`},
		{args, "[--a=B,E, --b=C=true,D=true, c=d]", `[{name: a, value: "B,E"}, {name: b, value: "C=true,D=true"}, {name: c, value: d}]`},
		{args, `[--v, 4, --a, false, "b: c"]`, "[v=4, a=false, b=c]"},
		{args, `"--v=4 --a 'b --c' \\\n--d\n"`, "[v=4, {name: a, value: b --c}, d=true]"},
		{window, "Sat 22:00-Sun 02:00 (Europe/Berlin); every day 0200-0400", "[Sat 22:00-02:00 Europe/Berlin, daily 02:00-04:00]"},
		{window, "{from: noon, to: midnight}", "12:00-00:00"},
		{window, "22:00-2am", "22:00-02:00"},
		{s3, "bucket: 's3://backups/', prefix: /a/b/, addressing: path-style, region: EU-West-1}}", "bucket: backups, prefix: a/b, addressing: path, region: eu-west-1}}"},
		{"K.kubelet: ", `{maxPods: "100", failSwapOn: "False"}`, "{maxPods: 100, failSwapOn: false}"},
		{"K.kubeProxy: ", "{mode: IPVS}", "{mode: ipvs}"},
		{"K.nodePrefixLength.ipv4: ", "/23", "23"},
		{"K.nodePrefixLength.ipv4: ", "255.255.254.0", "23"},
		{"K.version: ", `"1.36.3 "`, "v1.36.3"},
		{"K.certSANs: ", "DNS:a.corp.net IP:10.0.0.1; b.corp.net", "[a.corp.net, 10.0.0.1, b.corp.net]"},
		{"K.skipPhases: ", "Addon/CoreDNS,addon/kube-proxy", "[addon/coredns, addon/kube-proxy]"},
		{"K.ignorePreflightErrors: ", "NumCPU,Mem", "[NumCPU, Mem]"},
		{"K.audit.policy.rules: ", "[{level: None, verbs: 'GET,list'}]", "[{level: None, verbs: [get, list]}]"},
		{"K.oidc: ", "{clientID: a, issuer: 'HTTPS://a.corp.net'}", "{clientID: a, issuer: 'https://a.corp.net'}"},
		{"K.featureGates: ", "--feature-gates=ContainerCheckpoint=true", "{ContainerCheckpoint: true}"},
		{"K.imageRepository: ", "https://mirror.corp.net/k8s", "mirror.corp.net/k8s"},
		{"K.nodes: ", "{match: {role: master}, labels: [node-role.kubernetes.io/gpu, a=b c=d]}", "{match: {role: control-plane}, labels: {node-role.kubernetes.io/gpu: '', a: b, c: d}}"},
		{"N.firewall.allow: ", "{port: '30000:30100', from: 88.1.0.1 88.2.0.0/16;88.3.0.1}", "{port: 30000-30100, from: [88.1.0.1, 88.2.0.0/16, 88.3.0.1]}"},
		{"proxy.https: ", "u:p@proxy.corp.net:3128", "http://u:p@proxy.corp.net:3128"},
		{"registries: ", "[{name: 'https://Harbor.corp.net/', plainHTTP: true}, {name: '*', mirrors: 'https://a.net'}]", "[{name: harbor.corp.net, plainHTTP: true}, {name: _default, mirrors: 'https://a.net'}]"},
		{"artifacts.architectures: ", "linux/amd64", "amd64"},
		{"addons: {name: a, url: 'https://a.net/a.yaml', sha256: ", "SUM  a.yaml}", "SUM}"},
		{"upkeep.maxUnavailable: ", "10 %", "10%"},
		{"upkeep.snapshots.every: ", "PT10M", "10m"},
	} {
		t.Run(row.written, func(t *testing.T) {
			file := edited(t, row.key+row.written)
			got, _ := outcome(t, file)
			want, _ := outcome(t, edited(t, row.key+row.canonical))
			if diff := cmp.Diff(want, got); diff != "" {
				t.Errorf("(-canonical +written):\n%s", diff)
			}
			if err := schema.Validate(asJSON(t, file)); err != nil {
				t.Errorf("the schema refuses it: %v", err)
			}
		})
	}
}

func TestFlagThatYAMLSplitsAtAComma(t *testing.T) {
	c := mustParse(t, strings.Replace(good, "  kubernetes:\n", "  kubernetes:\n    apiServer: {extraArgs: [--a=b,c, --d=e=1,f=2, g=h]}\n", 1))
	if diff := cmp.Diff([]ExtraArg{{"a", "b,c"}, {"d", "e=1,f=2"}, {"g", "h"}}, c.Spec.Kubernetes.APIServer.ExtraArgs); diff != "" {
		t.Error(diff)
	}
}

func TestStoredFilesKeepAcceptedValues(t *testing.T) {
	c, problems := ParseSpec("c.yaml", []byte(edited(t, `K.kubelet: {maxPods: "100"}`)), Beside{})
	if got := c.Spec.Kubernetes.Kubelet["maxPods"]; got != "100" {
		t.Errorf("got %#v, %v", got, problems)
	}
}

func TestExpansionStopsAtTheLimit(t *testing.T) {
	pools := strings.Repeat("{name: a, addresses: 'fd00::1-fdff:ffff:ffff:ffff:ffff:ffff:ffff:fffe'}, ", 100)
	_, problems := Parse("c.yaml", []byte(edited(t, "N.loadBalancer.pools: ["+pools+"]")))
	d := newDecoder("c.yaml", nil)
	d.value(d.document([]byte(edited(t, "N.loadBalancer.pools: ["+pools+"]")), Kind), "", "", reflect.ValueOf(&Cluster{}).Elem())
	if Err(problems) == nil || d.expanded > maxExpanded+254 {
		t.Errorf("expanded to %d elements, with %d problems", d.expanded, len(problems))
	}
}

func TestEndpointSpellings(t *testing.T) {
	for text, want := range map[string]string{
		"API.Corp.net.": "api.corp.net:6443", "https://API.corp.net:443/": "api.corp.net:443",
		"fd00::1": "[fd00::1]:6443", "[fd00::1]": "[fd00::1]:6443", "https://[fd00::1]:6443": "[fd00::1]:6443",
		"[FD00::1]:6443": "", "[10.0.0.1]:6443": "", "fd00::1:6443": "", "fd00::1:8443": "", "10.30.0.1/32": "10.30.0.1:6443", "https://api.corp.net": "", "http://api.corp.net:6443": "",
		"https://api.corp.net:6443/api": "", "10.0.1": "", "6443": "",
	} {
		if got := endpointAddress(text, true); got != or(want, text) {
			t.Errorf("%s: got %s, want %s", text, got, or(want, text))
		}
	}
}

func TestUUIDHintIsTheHardwareID(t *testing.T) {
	const id = "4C4C4544-0051-3610-804C-B4C04F4A3133"
	for _, source := range []string{device.SourceAuto, device.SourceMetadata} {
		want, err := device.HW(source, device.Hardware{UUID: id}, id)
		if err != nil {
			t.Fatal(err)
		}
		file := strings.Replace(good, "  servers:", "  identity: {source: "+source+"}\n  servers:\n    electors: ["+id+"]", 1)
		if _, problems := Parse("c.yaml", []byte(file)); len(problems) != 1 || !strings.HasPrefix(problems[0].Hint, "use "+want+";") {
			t.Errorf("%s: got %v, want the hint to use %s", source, problems, want)
		}
	}
}

func TestEveryZoneInAnyCase(t *testing.T) {
	zones, err := zip.OpenReader(filepath.Join(build.Default.GOROOT, "lib", "time", "zoneinfo.zip"))
	if err != nil {
		t.Skipf("no list of time zones: %v", err)
	}
	defer zones.Close()
	for _, f := range zones.File {
		for _, text := range []string{f.Name, strings.ToLower(f.Name), strings.ToUpper(f.Name)} {
			if got := spellZone(text); got != f.Name {
				t.Errorf("%s: got %s, want %s", text, got, f.Name)
			}
		}
	}
}

func TestStoredLocalZoneStillLoads(t *testing.T) {
	_, problems := ParseSpec("c.yaml", []byte(good+"  upkeep: {window: ['2:00-4:00 localtime']}\n"), Beside{})
	if len(problems) != 1 || Err(problems) != nil {
		t.Errorf("got %v, want one warning", problems)
	}
}

func TestOnLinkGatewayIsHiddenFromEarlierAgents(t *testing.T) {
	for address, gateway := range map[string]string{"88.99.1.11/32": "88.99.1.1", "2a01:4f8::5/128": "2a01:4f8:1::1"} {
		c := mustParse(t, strings.Replace(staticFile, "      bgpNeighbors:", fmt.Sprintf("        - {address: %q, gateway: %q, public: true}\n      bgpNeighbors:", address, gateway), 1))
		data, err := MarshalSpec(c)
		if err != nil {
			t.Fatal(err)
		}
		earlier, _ := Parse("c.yaml", data) // reads marked lines as comments
		if got := earlier.Spec.Static[0].Addresses; !got[0].Gateway.IsValid() || got[1].Gateway.IsValid() {
			t.Errorf("an earlier agent reads %v", got)
		}
		current, problems := ParseSpec("c.yaml", data, Beside{})
		if got := current.Spec.Static[0].Addresses[1].Gateway; got != netip.MustParseAddr(gateway) || len(problems) > 0 {
			t.Errorf("this agent reads %v, %v", got, problems)
		}
	}
}

func TestSpellingsNameFields(t *testing.T) {
	docs := comments(t)
	for field := range spellings {
		if _, ok := docs[field]; !ok {
			t.Errorf("%s is not a field", field)
		}
	}
}

// verbatim keeps spellings from rewriting a document.
func verbatim(n *yaml.Node) *yaml.Node {
	n.Style |= yaml.TaggedStyle
	for _, child := range n.Content {
		verbatim(child)
	}
	return n
}
