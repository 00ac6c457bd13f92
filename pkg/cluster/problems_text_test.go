package cluster

import (
	"fmt"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// TestProblemsOfText holds what is said of files that are not quite text, or not
// quite meant, byte by byte.
func TestProblemsOfText(t *testing.T) {
	bomb := "a: &a [x, x, x, x]\n"
	for c := 'b'; c <= 'z'; c++ {
		bomb += fmt.Sprintf("      %c: &%c [*%c, *%c, *%c, *%c]\n", c, c, c-1, c-1, c-1, c-1)
	}
	for _, row := range []struct {
		name, file string
		want       []string
	}{
		{"a byte order mark", "\xef\xbb\xbf" + good, []string{
			"1:1: warning: the file begins with a byte order mark, which other programs may treat as part of the first key (save it as UTF-8 without a byte order mark)",
		}},
		{"lines of Windows", strings.ReplaceAll(good, "\n", "\r\n"), []string{
			"1:28: warning: the file has Windows line endings, which other programs may treat as part of a value (save it with Unix line endings)",
		}},
		{"lines of old Macs", strings.ReplaceAll(good, "\n", "\r"), []string{
			"1:28: warning: the file has Windows line endings, which other programs may treat as part of a value (save it with Unix line endings)",
		}},
		{"UTF-16", "\xff\xfea\x00:\x00", []string{
			"1:1: warning: the file is UTF-16, which other programs may not be able to read (save it as UTF-8 without a byte order mark)",
			"1:1: this is a document with the keys a, not a cluster file (create a cluster file with `userdata init NAME` and pass it with -f)",
		}},
		{"Latin-1", strings.Replace(good, "name: k8s", "name: \xe4", 1), []string{
			"3:18: invalid UTF-8 byte (save the file as UTF-8)",
		}},
		{"no-break space", strings.Replace(good, "expect: 5", "expect:\u00a05", 1), []string{
			"9:12: unexpected invisible character (U+00A0), possibly copied from a web page (replace it with a regular space)",
		}},
		{"line separator", strings.Replace(good, "packet", "packet\u2028", 1), []string{
			"6:19: unexpected invisible character (U+2028), possibly copied from a web page (remove it)",
		}},
		{"a program", "\x7fELF\x00", []string{
			"1:5: not a text file: contains a NUL byte (save it as plain text; archives and Word or Excel documents are not supported)",
		}},
		{"zeros", strings.Repeat("\x00", 99), []string{
			"1:1: not a text file: contains a NUL byte (save it as plain text; archives and Word or Excel documents are not supported)",
		}},
		{"a zero in text", strings.Replace(good, "packet", "packet\x00", 1), []string{
			"6:19: not a text file: contains a NUL byte (save it as plain text; archives and Word or Excel documents are not supported)",
		}},
		{"controls", strings.Repeat("\x01", 99), []string{
			"1:1: unexpected control character (U+0001) (delete the character, and check that this is a text file)",
			"1:2: unexpected control character (U+0001) (delete the character, and check that this is a text file)",
			"1:3: unexpected control character (U+0001) (delete the character, and check that this is a text file)",
			"1:4: unexpected control character (U+0001) (delete the character, and check that this is a text file)",
			"1:5: unexpected control character (U+0001) (delete the character, and check that this is a text file)",
			"1:6: unexpected control character (U+0001) (delete the character, and check that this is a text file)",
			"1:7: unexpected control character (U+0001) (delete the character, and check that this is a text file)",
			"1:8: unexpected control character (U+0001) (delete the character, and check that this is a text file)",
			"1:9: unexpected control character (U+0001) (delete the character, and check that this is a text file)",
			"1:10: unexpected control character (U+0001) (delete the character, and check that this is a text file)",
		}},
		{"10 MB", strings.Repeat("# comment\n", 1<<20), []string{
			"1:1: the file exceeds the limit of 1048576 bytes (check that this is a cluster file; `userdata init NAME` creates one of about 5 KB)",
		}},
		{"deep lists", strings.Repeat("[", 9999) + strings.Repeat("]", 9999), []string{
			"1:66: nested more than 64 levels deep (check brackets and indentation)",
		}},
		{"deeper lists", "spec: " + strings.Repeat("[", 100_000), []string{
			"1:1: invalid YAML: nested more than 64 levels deep (check the indentation, quotes and colons of this line and the previous line)",
		}},
		{"deep mappings", strings.Replace(good, "  network:", "    kubelet: "+strings.Repeat("{a: ", 62)+"1"+strings.Repeat("}", 62)+"\n  network:", 1), []string{
			"18:259: nested more than 64 levels deep (check brackets and indentation)",
		}},
		{"a bomb of aliases", strings.Replace(good, "  network:", "    kubelet:\n      "+bomb+"  network:", 1), func() []string {
			want := []string{"19:10: spec.kubernetes.kubelet.a: anchors and aliases are not supported (remove &a; repeat the value wherever it is needed)"}
			for c := 'b'; c <= 'z'; c++ {
				want = append(want, fmt.Sprintf("%d:10: spec.kubernetes.kubelet.%c: anchors and aliases are not supported (remove &%[2]c; repeat the value wherever it is needed)", 19+c-'a', c))
			}
			return want
		}()},
		{"merge key", strings.Replace(good, "    controlPlanes: 3", "    controlPlanes: 3\n    <<: {quorum: safe}", 1), []string{
			"11:5: spec.servers.<<: unknown key (remove it; repeat the values instead, because anchors and merge keys are not supported)",
		}},
		{"tab after a key", strings.Replace(good, "  servers:\n", "  servers:\n\t# all\n", 1), []string{
			"9:1: the indentation contains a tab, which YAML does not allow (indent with spaces, two per level)",
		}},
		{"bracket that stays open", strings.Replace(good, "name: k8s-bgp}", "name: k8s-bgp", 1), []string{
			"3:1: invalid YAML: did not find expected ',' or '}' (close the bracket that opens on this line)",
		}},
		{"quote that stays open", strings.Replace(good, `4"}`, `4}`, 1), []string{
			"7:1: invalid YAML: found unexpected end of stream (close the quote that opens on this line)",
		}},
		{"an asterisk in a list", strings.Replace(good, "[10.99.14.9, ", "[10.99.14.9, *cp, ", 1), []string{
			"12:28: invalid YAML: unknown anchor 'cp' referenced (a value that begins with * must be quoted)",
		}},
		{"an ampersand", strings.Replace(good, "name: k8s-bgp", "name: &x", 1), []string{
			"3:18: metadata.name: anchors and aliases are not supported (a value that begins with & must be quoted)",
		}},
		{"JSON without a comma", `{
  "apiVersion": "muster/v1alpha1",
  "kind": "Cluster"
  "metadata": {
    "name": "k8s"
  }
}`, []string{
			"4:1: invalid YAML: did not find expected ',' or '}' (check the commas, quotes and brackets of this line and the previous line)",
		}},
		{"a list that ends with the file", "spec:\n  addons: [a,", []string{
			"2:1: invalid YAML: did not find expected node content (check the commas, quotes and brackets of this line and the previous line)",
		}},
		{"a quote that stays open in the first line", strings.Replace(good, "muster/v1alpha1", `"muster/v1alpha1`, 1), []string{
			"1:1: invalid YAML: found unexpected end of stream (close the quote that opens on this line)",
		}},
		{"copied from a chat", "```yaml\n" + good + "```\n", []string{
			"1:1: found a Markdown code fence, possibly copied from a chat (remove the lines with ```)",
		}},
		{"the version of YAML", "%YAML 1.2\n---\n" + good + "...\n", nil},
		{"rich text", "{\\rtf1\\ansi{\\fonttbl}\n" + good + "}", []string{
			"1:1: this is rich text (RTF), not plain text (save it as plain text)",
		}},
		{"UTF-32", "\xff\xfe\x00\x00a\x00\x00\x00", []string{
			"1:3: not a text file: contains a NUL byte (save it as plain text; archives and Word or Excel documents are not supported)",
		}},
		{"dashes of a word processor", strings.Replace(good, "    - static:", "    – static:", 1), []string{
			"12:5: spec.discovery: expected a list, but the value begins with the typographic character – instead of a hyphen (replace it with - followed by a space)",
		}},
		{"dashes before words", strings.Replace(good, "static: [10.99.14.9, 10.99.14.11]", "static:\n        • 10.99.14.9\n        • 10.99.14.11", 1), []string{
			"13:9: spec.discovery[0].static: expected a list, but the value begins with the typographic character • instead of a hyphen (replace it with - followed by a space)",
		}},
		{"quotes of a word processor", strings.Replace(good, "platform: packet", "platform: “packet”", 1), []string{
			"6:13: spec.platform: “packet” has typographic quotes, which YAML treats as part of the value (replace them with straight quotes)",
		}},
		{"a tag of Python", strings.Replace(good, "version: v1.36.3", "version: !!python/unicode 'v1.36.3'", 1), []string{
			"14:14: spec.kubernetes.version: \"v1.36.3\" has the unsupported YAML tag !!python/unicode (remove the tag !!python/unicode)",
		}},
		{"a list", "- apiVersion: muster/v1alpha1\n", []string{
			"1:1: this is a list, not a cluster file (create a cluster file with `userdata init NAME` and pass it with -f)",
		}},
		{"user-data", "#cloud-config\nwrite_files: []\n", []string{
			"1:1: this is user-data, not a cluster file (extract the cluster file with `userdata show`)",
		}},
		{"another document", "apiVersion: kubeadm.k8s.io/v1beta4\nkind: ClusterConfiguration\n", []string{
			"1:1: this is a kubeadm configuration (ClusterConfiguration in kubeadm.k8s.io/v1beta4), not a cluster file (create a cluster file with `userdata init NAME` and pass it with -f)",
		}},
		{"a key that is a list", strings.Replace(good, "    expect: 5", "    [expect]: 5\n    expect: 5", 1), []string{
			"9:5: spec.servers: a key must be a scalar, got a list (use the form `key: value`)",
		}},
		{"a private key", strings.Replace(good, "  network:", "    kubelet: {tlsKey: \"-----BEGIN EC PRIVATE KEY-----\"}\n  network:", 1), []string{
			"18:23: spec.kubernetes.kubelet.tlsKey: contains a private key, which would be exposed to anyone who can read the user-data (remove it; muster creates the cluster's keys on the servers)",
		}},
		{"a cloud provider without its manager", strings.Replace(good, "  network:", "    cloudProvider: external\n  network:", 1), []string{
			"18:20: spec.kubernetes.cloudProvider: no cloud controller manager is configured; every node would keep the taint node.cloudprovider.kubernetes.io/uninitialized, and no pods would start, including CoreDNS (set spec.kubernetes.cloudController: {manual: true} if you install it yourself, or name the add-on that contains it in spec.kubernetes.cloudController.addon, or remove it)",
		}},
		{"keys of kubernetes in other places", strings.Replace(good, "  network:", "    cloud-provider: external\n    addons: []\n  cloudProvider: external\n  network:", 1), []string{
			"18:5: spec.kubernetes.cloud-provider: unknown key (move it to spec.kubernetes.cloudProvider)",
			"19:5: spec.kubernetes.addons: unknown key (move it to spec.addons; valid keys: version, endpoint, podSubnets, nodePrefixLength, serviceSubnets, dnsDomain, encryptSecrets, cloudProvider, cloudController, nodes, certSANs, imageRepository, apiServer, controllerManager, scheduler, etcd, featureGates, audit, oidc, kubelet, kubeProxy, ignorePreflightErrors, skipPhases)",
			"20:3: spec.cloudProvider: unknown key (move it to spec.kubernetes.cloudProvider; valid keys: id, platform, metadata, static, servers, join, identity, time, discovery, report, secretFrom, agent, artifacts, host, ssh, proxy, trust, registries, kubernetes, containerd, network, ports, addons, upkeep, unsafe)",
		}},
		{"metadata as of an object of Kubernetes", strings.Replace(good, "name: k8s-bgp}", "name: k8s-bgp, namespace: infra}", 1), []string{
			"3:27: metadata.namespace: unknown key (remove it; valid keys: name)",
		}},
		{"words of kubeadm", strings.Replace(good, "    podSubnets: [172", "    controlPlaneEndpoint: 147.75.194.92:6443\n    podSubnet: [172", 1), []string{
			"16:5: spec.kubernetes.controlPlaneEndpoint: unknown key (move it to spec.kubernetes.endpoint)",
			"17:5: spec.kubernetes.podSubnet: unknown key (move it to spec.kubernetes.podSubnets)",
		}},
		{"masks", strings.Replace(good, "[192.168.0.0/16]", "[192.168.0.1/16, 192.168.0.0/33, fd00::/8]", 1), []string{
			"17:22: spec.kubernetes.serviceSubnets[0]: 192.168.0.1/16 has host bits set (use 192.168.0.0/16)",
			`17:38: spec.kubernetes.serviceSubnets[1]: "192.168.0.0/33" is not a valid CIDR (use 192.168.0.0/13)`,
			"17:54: spec.kubernetes.serviceSubnets[2]: fd00::/8 is too large: kube-apiserver supports at most 2^20 Service addresses (use fd00::/108 or a smaller range)",
		}},
		{"more control planes than servers", strings.Replace(good, "expect: 5", "expect: 1", 1), []string{
			"10:20: spec.servers.controlPlanes: 3 control planes, but only 1 server is expected (set spec.servers.expect: 3, or use 1; expect counts control planes and workers; to grow an existing cluster, use `bootstrap apply` and `userdata render --join`)",
		}},
		{"octal", strings.Replace(good, "expect: 5", "expect: 0o5", 1), []string{
			`9:13: spec.servers.expect: "0o5" must be an integer between 0 and 2147483647 (use 5)`,
		}},
		{"a fraction", strings.Replace(good, "expect: 5", "expect: 5.5", 1), []string{
			`9:13: spec.servers.expect: "5.5" must be an integer between 0 and 2147483647 (use 5)`,
		}},
		{"nobody may lead", strings.Replace(staticFile, "controlPlanes: 1}", "controlPlanes: 1, eligible: {tag: muster-role}}", 1), []string{
			"7:52: spec.servers.eligible: selects no servers in spec.static, but controlPlanes is 1 (remove spec.servers.eligible, or select more servers)",
		}},
		{"a pattern for nobody", strings.Replace(staticFile, "controlPlanes: 1}", "controlPlanes: 1, eligible: {hostname: 'cp-*'}}", 1), []string{
			"7:52: spec.servers.eligible: selects no servers in spec.static, but controlPlanes is 1 (remove spec.servers.eligible, or select more servers)",
		}},
	} {
		t.Run(row.name, func(t *testing.T) {
			_, problems := parseAndFollow(t, []byte(row.file))
			if diff := cmp.Diff(row.want, render(problems)); diff != "" {
				t.Errorf("problems (-want +got):\n%s", diff)
			}
		})
	}
}
