package cluster

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/mustermetal/muster/pkg/device"
)

const threeServers = `apiVersion: muster/v1alpha1
kind: Cluster
metadata: {name: lab}
spec:
  id: d64f4abc98b7536728759a2182703ae3
  platform: static
  static:
    - {match: {hostname: n1}, id: n1, hostname: n1, addresses: [{address: 10.0.1.1/24}]}
    - {match: {hostname: n2}, id: n2, hostname: n2, addresses: [{address: 10.0.1.2/24}]}
    - {match: {hostname: n3}, id: n3, hostname: n3, addresses: [{address: 10.0.1.3/24}]}
  servers: {expect: 3, controlPlanes: 3}
  discovery: [{static: [10.0.1.1, 10.0.1.2]}]
  kubernetes:
    version: v1.36.3
    endpoint: {address: "api.corp.net:6443", external: true}
`

// checkRow changes threeServers. Each line of want is a severity, a path below spec and the start
// of the hint.
type checkRow struct {
	edits []string // pairs of old and new text
	want  string
}

func replacing(want string, edits ...string) checkRow { return checkRow{edits, want} }

func inSpec(want, line string, edits ...string) checkRow {
	return checkRow{append(edits, "  kubernetes:\n", "  "+line+"\n  kubernetes:\n"), want}
}

func inKubernetes(want, line string, edits ...string) checkRow {
	return checkRow{append(edits, "  kubernetes:\n", "  kubernetes:\n    "+line+"\n"), want}
}

// runChecks also requires that servers and running clusters accept each file.
func runChecks(t *testing.T, rows ...checkRow) {
	t.Helper()
	for _, row := range rows {
		file := threeServers
		for i := 0; i < len(row.edits); i += 2 {
			if !strings.Contains(file, row.edits[i]) {
				t.Fatalf("%q is not in the file", row.edits[i])
			}
			file = strings.Replace(file, row.edits[i], row.edits[i+1], 1)
		}
		_, problems := parseAndFollow(t, []byte(file))
		var got, want []string
		if row.want != "" {
			want = strings.Split(row.want, "\n")
		}
		for _, p := range problems {
			if p.Hint == unchecked {
				continue
			}
			line := fmt.Sprintf("%s %s: %s", p.Severity, strings.TrimPrefix(p.Path, "spec."), p.Hint)
			if i := len(got); i < len(want) && strings.HasPrefix(line, want[i]) {
				line = want[i]
			}
			got = append(got, line)
		}
		if diff := cmp.Diff(want, got); diff != "" {
			t.Errorf("%q (-want +got):\n%s", row.edits, diff)
		}
		_, stored := ParseServer("c.yaml", []byte(file+"secret: MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3ODlhYmNkZWY=\n"))
		_, formed := ParseBeside("c.yaml", []byte(file), Beside{Formed: true})
		if err := Err(append(stored, formed...)); err != nil {
			t.Errorf("%q: a running cluster refuses the file: %v", row.edits, err)
		}
	}
}

func TestDiscoveryReach(t *testing.T) {
	const seeds, all = "{static: [10.0.1.1, 10.0.1.2]}", "discovery: use [{static: [10.0.1.1, 10.0.1.2, 10.0.1.3]}]"
	runChecks(t,
		replacing(""),
		replacing("warning "+all, seeds, "{static: [10.0.0.1, 10.0.0.2]}"),
		replacing("warning "+all, seeds, "{static: [10.0.0.1, 10.0.0.2]}", "platform: static", "platform: nocloud"),
		replacing("warning "+all, seeds, "{subnet: 10.0.0.0/24}"),
		replacing("", seeds, "{subnet: 10.0.1.0/24}"),
		replacing("", seeds, "{subnet: private}"),
		replacing("warning discovery: use", seeds, "{subnet: private}", "10.0.1.3/24", "10.0.2.3/24"),
		replacing("", seeds, "{subnet: 10.0.1.1-10.0.1.20}"),
		replacing("", seeds, "{multicast: true}"),
		replacing("warning discovery: use", seeds, "{multicast: true}", "10.0.1.3/24", "10.0.2.3/24"),
		replacing("warning discovery[0].static[1]: remove it", "10.0.1.2]", "10.0.1.9]"),
		replacing("warning discovery[0].subnet: remove", seeds, "{subnet: 10.0.0.0/24}, {dns: k8s.corp.net}"),
		replacing("warning discovery[0].static[1]: use 10.0.5.2", "{address: 10.0.1.2/24}", "{address: 10.0.5.2/24}, {address: 10.0.1.2/24}"),
	)
}

func TestServerCount(t *testing.T) {
	runChecks(t,
		replacing("warning servers.expect: use 3", "expect: 3, controlPlanes: 3", "expect: 2, controlPlanes: 1"),
		replacing("warning servers.expect: use 3", "expect: 3", "expect: 5", "platform: static", "platform: nocloud"),
		inKubernetes("warning servers.expect: use 3\nwarning kubernetes.podSubnets[0]: ", "podSubnets: [10.8.0.0/23]", "expect: 3, controlPlanes: 3", "expect: 2, controlPlanes: 1"),
	)
}

func TestEndpointHost(t *testing.T) {
	const api, planes, warning = "api.corp.net", "controlPlanes: 3", "warning kubernetes.endpoint: "
	runChecks(t,
		replacing(warning+"use", api, "10.0.1.1"),
		replacing(warning+"use", api, "n2.corp.net"),
		replacing(warning+"use", api, "localhost"),
		replacing("", api, "10.0.1.100"),
		replacing(warning+"remove it", api, "10.0.1.1", planes, "controlPlanes: 1"),
		replacing(warning+"remove it", api, "10.0.1.1", planes, "controlPlanes: 1, eligible: {list: [n2]}"),
		replacing("", api, "10.0.1.1", planes, "controlPlanes: 1, eligible: {list: [n1]}"),
	)
}

func TestSelectors(t *testing.T) {
	const taint, label = ", taints: [{key: gpu, effect: NoSchedule}]}", ", labels: {a: b}}"
	const unmatched = "warning kubernetes.nodes[0].match: remove spec.kubernetes.nodes[0]"
	id, err := device.HW(device.SourceMetadata, device.Hardware{}, "n1")
	if err != nil {
		t.Fatal(err)
	}
	other := strings.Repeat("a", 32)
	runChecks(t,
		inKubernetes(`warning kubernetes.nodes[0].match.hostname: use "n*"`, `nodes: [{match: {hostname: "n.*"}`+taint+"]"),
		inKubernetes(unmatched, "nodes: [{match: {tag: gpu}"+label+"]"),
		inKubernetes("", "nodes: [{match: {tag: gpu}"+label+"]", "platform: static", "platform: nocloud"),
		inKubernetes(unmatched, "nodes: [{match: {role: worker}"+label+"]"),
		inKubernetes("", "nodes: [{match: {hostname: n1}"+taint+"]"),
		inKubernetes("warning kubernetes.nodes[0].taints[0]: remove it", "nodes: [{match: {role: control-plane}"+taint+"]"),
		inKubernetes("warning kubernetes.nodes[1].taints[0]: remove it", `nodes: [{match: {hostname: "n[12]"}`+taint+", {match: {hostname: n3}"+taint+"]"),
		inKubernetes("warning kubernetes.nodes[0].taints[0]: set spec.servers.workloads: all", "nodes: [{match: {role: worker}"+taint+"]", "controlPlanes: 3", "controlPlanes: 1"),
		inKubernetes("warning kubernetes.nodes[0].taints[0]: set", `nodes: [{match: {hostname: "n[23]"}`+taint+"]", "controlPlanes: 3", "controlPlanes: 1, eligible: {list: [n1]}"),
		inKubernetes("", "nodes: [{match: {hostname: n2}"+taint+"]", "controlPlanes: 3", "controlPlanes: 1, eligible: {list: [n1]}"),
		replacing("warning servers.eligible.list[1]: remove it", "controlPlanes: 3", "controlPlanes: 1, eligible: {list: [N1.corp.net, n4]}"),
		replacing("error servers.eligible: remove it", "controlPlanes: 3", `controlPlanes: 3, eligible: {hostname: "cp*"}`, "platform: static", "platform: nocloud"),
		inSpec("warning servers.electors[1]: remove it", "identity: {source: metadata}", "expect: 3", "electors: ["+id+", "+other+"], expect: 3"),
		inSpec("error servers.electors: remove it", "identity: {source: metadata}", "expect: 3", "electors: ["+other+"], expect: 3"),
	)
}

func TestPublicAddresses(t *testing.T) {
	const n3, at = "{address: 10.0.1.3/24}", "warning static[2].addresses"
	runChecks(t,
		replacing(at+"[0].address: set spec.static[2].addresses[0].public: true", n3, "{address: 88.99.1.11/26}, "+n3),
		replacing(at+"[1].address: set spec.static[2].addresses[1].public: true", n3, n3+", {address: 88.99.1.11/26}"),
		replacing("", n3, "{address: 88.99.1.11/26, public: true}, "+n3),
		replacing(at+"[0].address: set spec.network.firewall.mode", n3, "{address: 88.99.1.11/26}"),
		inSpec("", `network: {firewall: {mode: "on"}}`, n3, "{address: 88.99.1.11/26}"),
		replacing("", n3, "{address: 100.64.0.3/24}"),
	)
}

func TestHostAddresses(t *testing.T) {
	const n3, at = "10.0.1.3/24}]", "error static[2].addresses[0]."
	const peer = n3 + ", bgpNeighbors: [{customerAS: 1, peerAS: 2, peerIPs: [%s]}]"
	routed := fmt.Sprintf("10.0.1.3/24, gateway: 10.0.1.254}]"+peer[len(n3):], "10.0.1.100")
	runChecks(t,
		replacing(at+"address: use", n3, "10.0.1.0/24}]"),
		replacing(at+"address: use", n3, "10.0.1.255/24}]"),
		replacing(at+"address: use", n3, "169.254.1.3/16}]"),
		replacing("", n3, "10.0.2.0/31, gateway: 10.0.2.1}]"),
		replacing("", n3, "10.0.3.255/16}]"),
		replacing(at+"gateway: use", n3, "10.0.1.3/24, gateway: 10.0.1.255}]"),
		replacing("error static[2].bgpNeighbors[0].peerIPs[0]: use", n3, fmt.Sprintf(peer, "10.0.1.3")),
		replacing("error kubernetes.endpoint: use", "api.corp.net", "0.0.0.0"),
		replacing("error kubernetes.endpoint: use", "api.corp.net", "10.0.1.255"),
		replacing("warning kubernetes.endpoint: use", "api.corp.net", "10.0.1.254", n3, routed),
		replacing("warning static[2].bgpNeighbors[0].peerIPs[0]: set spec.static[2].bgpNeighbors[0].multihop: true", n3, fmt.Sprintf(peer, "10.9.0.1")),
		replacing("warning static[2].bgpNeighbors[0].customerIP: remove it", n3, routed, "peerAS: 2", "peerAS: 2, customerIP: 10.0.1.1"),
		replacing("", n3, routed, "peerAS: 2", "peerAS: 2, customerIP: 10.0.1.3"),
		inSpec("warning network.elasticIPs[0].address: use", "network: {elasticIPs: [10.0.1.255]}", n3, routed),
		inSpec("", "network: {elasticIPs: [10.0.1.50], bgp: {services: builtin}, loadBalancer: {pools: [{name: a, addresses: [10.0.1.240-10.0.1.250]}]}}",
			n3, routed, "expect: 3", "workloads: all, expect: 3", "static: [10.0.1.1, 10.0.1.2]", "subnet: 10.0.1.0/24"),
		inSpec("warning proxy.https: use", `proxy: {https: "http://0.0.0.0:3128"}`),
		inSpec("error proxy.https: use", `proxy: {https: "http://224.0.0.1:3128"}`),
		inSpec("error network.elasticIPs[0].address: remove spec.network.elasticIPs[0],", "network: {elasticIPs: [{address: 10.0.1.254/32, on: control-planes}]}", n3, routed),
		inSpec("warning network.loadBalancer.pools[0].addresses[0]: remove spec.network.bgp.services", "network: {bgp: {services: builtin}, loadBalancer: {pools: [{name: a, addresses: [10.0.1.240/28]}]}}",
			n3, routed, "expect: 3", "workloads: all, expect: 3"),
	)
}

func s3Line(endpoint, more string) string {
	return `upkeep: {snapshots: {recipients: [age1lggyhqrw2nlhcxprm67z43rta597azn8gknawjehu9d9dl0jq3yqqvfafg], s3: {bucket: abc, secretName: s3, endpoint: "https://` + endpoint + `"` + more + "}}}"
}

func TestCalledHosts(t *testing.T) {
	runChecks(t,
		inSpec("warning upkeep.snapshots.s3.endpoint: set", s3Line("192.168.0.20:9000", "")),
		inSpec("warning upkeep.snapshots.s3.endpoint: use", s3Line("127.0.0.1:9000", "")),
		inSpec("warning proxy.https: set", `proxy: {https: "http://172.16.0.1:3128"}`),
		inSpec("warning registries[0].mirrors[0]: set spec.kubernetes.serviceSubnets: [10.96.0.0/16]", `registries: [{name: docker.io, mirrors: ["https://192.168.0.20"]}]`),
		inKubernetes("warning kubernetes.imageRepository: set", "imageRepository: 192.168.0.20:5000/k8s"),
		inKubernetes("warning kubernetes.oidc.issuer: set", `oidc: {issuer: "https://192.168.0.20:8443/realms/k8s", clientID: a}`),
		inSpec("warning agent.urls[0]: remove it", `agent: {urls: ["http://10.0.1.2:8080/bootstrap"], sha256: {amd64: `+strings.Repeat("a", 64)+"}}"),
	)
}

func TestServiceNames(t *testing.T) {
	runChecks(t,
		replacing("warning kubernetes.endpoint: use", "api.corp.net", "kubernetes.default.svc"),
		replacing("", "api.corp.net", "api.svc.corp.net"),
		inKubernetes("warning kubernetes.endpoint: use", "dnsDomain: k8s.corp.net", "api.corp.net", "a.b.svc.k8s.corp.net"),
		replacing("warning discovery[0].dns: use", "static: [10.0.1.1, 10.0.1.2]", "dns: a.b.svc.cluster.local"),
		inSpec("warning upkeep.snapshots.s3.endpoint: use", s3Line("minio.minio.svc.cluster.local:9000", "")),
		inKubernetes("warning kubernetes.imageRepository: use", "imageRepository: registry.kube-system.svc/k8s"),
	)
}

func TestMessagesQuoteRangesAsWritten(t *testing.T) {
	for _, text := range []string{"10.0.1.1-10.0.1.20", "10.0.1.241-10.0.1.254", "169.254.0.1-169.254.0.9"} {
		file := edited(t, "static servers.workloads: all && static[0].addresses[0].gateway: 10.0.1.254 && static[0].bgpNeighbors: [{customerAS: 1, peerAS: 2, peerIPs: [10.0.1.100]}] && "+
			"network: {bgp: {services: builtin}, loadBalancer: {pools: [{name: a, addresses: ["+text+"]}]}}")
		problems := check(file)
		if len(problems) == 0 || slices.ContainsFunc(problems, func(p Problem) bool { return strings.Count(p.Message, text) != 1 }) {
			t.Errorf("%s: %v", text, problems)
		}
	}
}

func TestIssuersOfProviders(t *testing.T) {
	for issuer, wrong := range map[string]bool{
		"accounts.google.com": false, "accounts.google.com/": true, "login.microsoftonline.com/common/v2.0": true,
		"login.microsoftonline.com/{tenant}/v2.0": true, "login.corp.net/common/v2.0": false,
	} {
		want := ""
		if wrong {
			want = "warning kubernetes.oidc.issuer: "
		}
		runChecks(t, inKubernetes(want, `oidc: {clientID: a, issuer: "https://`+issuer+`"}`))
	}
}

func TestS3Region(t *testing.T) {
	const at = "upkeep.snapshots.s3.region: "
	for endpoint, region := range map[string]string{
		"s3.eu-central-1.amazonaws.com": "eu-central-1", "s3-us-gov-west-1.amazonaws.com": "us-gov-west-1", "s3.dualstack.eu-west-1.amazonaws.com": "eu-west-1",
		"s3.eu-central-2.wasabisys.com": "eu-central-2", "s3.us-west-004.backblazeb2.com": "us-west-004", "s3.fr-par.scw.cloud": "fr-par",
		"s3.gra.io.cloud.ovh.net": "gra", "fsn1.your-objectstorage.com": "fsn1", "ams3.digitaloceanspaces.com": "ams3",
	} {
		runChecks(t, inSpec("", s3Line(endpoint, ", region: "+region)), inSpec("warning "+at+"set spec."+at+region, s3Line(endpoint, ", region: Frankfurt")))
	}
	runChecks(t,
		inSpec("", s3Line("ams3.digitaloceanspaces.com", "")),
		inSpec("warning "+at+"set", s3Line("s3.fr-par.scw.cloud", "")),
		inSpec("warning "+at+"use", s3Line("s3.amazonaws.com", ", region: Frankfurt")),
		inSpec("", s3Line("minio.corp.net", ", region: Frankfurt")),
		inSpec("error "+at+"remove it", s3Line("minio.corp.net", ", region: EU (Frankfurt)")),
	)
}

func TestIssuer(t *testing.T) {
	for path, want := range map[string]string{
		"/.well-known/openid-configuration":      "error %s;",
		"/realms/a/protocol/openid-connect/auth": "error %s/realms/a;",
		"/tenant/oauth2/v2.0/token":              "error %s/tenant/v2.0;",
		"/oauth2/default/v1/authorize":           "warning %s/oauth2/default;",
		"/oauth2/token":                          "",
		"/auth":                                  "",
	} {
		want = strings.Replace(want, "%s", "kubernetes.oidc.issuer: use https://login.corp.net", 1)
		runChecks(t, inKubernetes(want, `oidc: {clientID: a, issuer: "https://login.corp.net`+path+`"}`))
	}
}

func TestMirrorEntries(t *testing.T) {
	const at, login = "warning registries[0].mirrors[0]: ", ", username: a, password: b}"
	hub := func(mirror string) string {
		return `registries: [{name: docker.io, mirrors: ["https://` + mirror + `"]`
	}
	runChecks(t,
		inSpec(at+"use https://h.corp.net/v2/hub", hub("h.corp.net/hub")+"}]"),
		inSpec("", hub("h.corp.net/v2/hub")+"}]"),
		inSpec("", hub("h.corp.net/repository/hub")+"}]"),
		inSpec(at+`set spec.registries[1]: {name: "h.corp.net"}`, hub("h.corp.net")+login+"]"),
		inSpec("", hub("h.corp.net")+login+", {name: h.corp.net}]"),
		inSpec(at+`set spec.registries[1].name: "h.corp.net:5000"`, hub("h.corp.net:5000")+"}, {name: h.corp.net"+login+"]"),
	)
}

func TestComponentArgs(t *testing.T) {
	arg := func(severity, component, name, value, volumes, hint string) checkRow {
		if volumes != "" {
			volumes = ", extraVolumes: [{name: a, " + volumes + "}]"
		}
		want := ""
		if severity != "" {
			want = severity + " kubernetes." + component + ".extraArgs[0]" + hint
		}
		return inKubernetes(want, fmt.Sprintf("%s: {extraArgs: [{name: %s, value: %q}]%s}", component, name, value, volumes))
	}
	const admission = "admission-control-config-file"
	runChecks(t,
		arg("error", "apiServer", admission, "/etc/a.yaml", "", `.value: set spec.kubernetes.apiServer.extraVolumes[0]: {name: extra-0, hostPath: "/etc/a.yaml", mountPath: "/etc/a.yaml", readOnly: true, pathType: File}`),
		arg("", "apiServer", admission, "/etc/a.yaml", "hostPath: /etc/a.yaml, mountPath: /etc/a.yaml, pathType: File", ""),
		arg("", "apiServer", admission, "/etc/kubernetes/pki/a.yaml", "", ""),
		arg("error", "apiServer", admission, "/etc/ab/c.yaml", "hostPath: /etc/a, mountPath: /etc/a", ".value: set"),
		arg("error", "apiServer", admission, "/srv/a/c.yaml", "hostPath: /srv/a, mountPath: /a/", `.value: use "/a/c.yaml"`),
		arg("warning", "apiServer", admission, "/a/c.yaml", "hostPath: /tmp/a, mountPath: /a", ".value: use"),
		arg("", "apiServer", "runtime-config", "api/all=true", "", ""),
		arg("", "apiServer", admission, "etc/kubernetes/pki/a.yaml", "", ""),
		arg("", "apiServer", "token-auth-file", "/dev/null", "", ""),
		arg("warning", "controllerManager", "cloud-config", "/etc/cloud.conf", "", ".value: set"),
		arg("", "apiServer", "tls-min-version", "VersionTLS13", "", ""),
		arg("error", "etcd", "tls-min-version", "1.3", "", ".value: use TLS1.3"),
		arg("", "apiServer", "event-ttl", "24h", "", ""),
		arg("", "apiServer", "min-request-timeout", "300", "", ""),
		arg("", "etcd", "auto-compaction-retention", "8", "", ""),
		arg("", "etcd", "heartbeat-interval", "200", "", ""),
		arg("error", "etcd", "heartbeat-interval", "201", "", ".value: use 100, or set"),
		inKubernetes("warning kubernetes.scheduler.extraVolumes[0].pathType: use File", "scheduler: {extraVolumes: [{name: a, hostPath: /a.yaml, mountPath: /a.yaml, pathType: DirectoryOrCreate}]}"),
		arg("", "apiServer", "etcd-prefix", "/registry", "", ""),
		arg("", "apiServer", "audit-log-path", "-", "", ""),
		arg("warning", "apiServer", "audit-log-path", "/var/log/a/a.log", "", ".value: set"),
		arg("error", "apiServer", "audit-log-path", "/a/a.log", "hostPath: /a, mountPath: /a, readOnly: true", ".value: remove spec.kubernetes.apiServer.extraVolumes[0].readOnly"),
		arg("error", "scheduler", "config", "/etc/kubernetes/pki/s.yaml", "", ".value: set"),
		arg("error", "etcd", "client-crl-file", "/etc/crl.pem", "", `.value: use "/etc/kubernetes/pki/etcd/crl.pem"`),
		arg("error", "controllerManager", "pod-eviction-timeout", "1m", "", ": remove it"),
		arg("error", "apiServer", "enable-admission-plugins", "NodeRestriction,PodSecurityPolicy", "", `.value: use "NodeRestriction"`),
		inKubernetes("warning kubernetes.apiServer.extraArgs[0]: keep\nwarning kubernetes.apiServer.extraArgs[0].value: use 10251-32767", "apiServer: {extraArgs: [{name: service-node-port-range, value: 80-32767}]}"),
	)
}

func TestNodeSettings(t *testing.T) {
	for line, want := range map[string]string{
		"kubelet: {maxPods: 253, cgroupDriver: systemd, clusterDNS: [192.168.0.10]}": "",
		"kubelet: {clusterDNS: [169.254.20.10]}":                                     "",
		"kubelet: {cpuManagerPolicy: static, kubeReserved: {cpu: 1}}":                "",
		"kubelet: {maxPods: 500}\n    nodePrefixLength: {ipv4: 23}":                  "",
		"kubelet: {maxPods: 254}":                                                    "warning kubernetes.kubelet.maxPods: set spec.kubernetes.nodePrefixLength.ipv4: 23, or use 253",
		"nodePrefixLength: {ipv4: 26}":                                               "warning kubernetes.nodePrefixLength.ipv4: set spec.kubernetes.nodePrefixLength.ipv4: 25, or set spec.kubernetes.kubelet.maxPods: 61",
		"kubelet: {cgroupDriver: cgroupfs}":                                          "warning kubernetes.kubelet.cgroupDriver: remove it",
		"kubelet: {clusterDNS: [10.96.0.10]}":                                        "warning kubernetes.kubelet.clusterDNS: remove it",
		"kubelet: {clusterDomain: corp.local}":                                       "warning kubernetes.kubelet.clusterDomain: remove it",
		"kubelet: {memorySwap: {swapBehavior: LimitedSwap}}":                         "warning kubernetes.kubelet.memorySwap: set",
		"kubelet: {cpuManagerPolicy: static}":                                        "error kubernetes.kubelet.cpuManagerPolicy: set",
		"kubelet: {imageGCHighThresholdPercent: 70}":                                 "error kubernetes.kubelet.imageGCHighThresholdPercent: set spec.kubernetes.kubelet.imageGCLowThresholdPercent: 65",
		"kubelet: {shutdownGracePeriodCriticalPods: 10s}":                            "error kubernetes.kubelet.shutdownGracePeriodCriticalPods: set",
		"kubelet: {enforceNodeAllocatable: [pods, kube-reserved]}":                   "error kubernetes.kubelet.enforceNodeAllocatable: use [pods]",
		"kubelet: {readOnlyPort: 9761}":                                              "error kubernetes.kubelet.readOnlyPort: remove it",
		"kubeProxy: {metricsBindAddress: '0.0.0.0:10249'}":                           "",
		"kubeProxy: {mode: IPVZ}":                                                    "error kubernetes.kubeProxy.mode: use ipvs",
		"kubeProxy: {clusterCIDR: 10.244.0.0/16}":                                    "warning kubernetes.kubeProxy.clusterCIDR: remove it",
	} {
		runChecks(t, inKubernetes(want, line))
	}
	runChecks(t,
		inKubernetes("", "kubelet: {maxPods: 400}", "  servers:", "  network: {podNetwork: none}\n  servers:"),
		inKubernetes("warning kubernetes.kubeProxy.metricsBindAddress: remove it", "kubeProxy: {metricsBindAddress: '0.0.0.0:10250'}"),
	)
}
