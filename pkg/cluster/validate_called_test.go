package cluster

import (
	"strings"
	"testing"
)

// TestCalled: what servers call lies in no range of pods and Services. A server's own file,
// and that of a cluster which has formed, are taken as they are.
func TestCalled(t *testing.T) {
	const rest = "overlaps service range 192.168.0.0/16, defined on line 17 (set spec.kubernetes.serviceSubnets: [10.96.0.0/16])"
	for _, tt := range []struct{ old, new, want string }{
		{`"http://169.254.169.254"`, `"http://192.168.1.10:8080"`, "spec.metadata.url: metadata service 192.168.1.10 " + rest},
		{`"http://169.254.169.254"`, `"http://metadata.example.net"`, ""},
		{"  discovery:\n", "  report: {webhook: \"https://192.168.1.11/x\"}\n  discovery:\n", "spec.report.webhook: webhook 192.168.1.11 overlaps service range"},
		{"  discovery:\n", "  report: {webhook: \"https://147.75.194.92/x\"}\n  discovery:\n", ""}, // the cluster itself may serve it
		{"  discovery:\n", "  agent: {urls: [\"http://172.20.0.5/bootstrap\"], sha256: {amd64: " + strings.Repeat("a", 64) + "}}\n  discovery:\n", "spec.agent.urls[0]: mirror 172.20.0.5 overlaps pod range"},
		{"  discovery:\n", "  static: [{match: {address: 192.168.1.12}, tags: [a]}]\n  discovery:\n", "spec.static[0].match.address: server 192.168.1.12 overlaps service range"},
	} {
		file := strings.Replace(good, tt.old, tt.new, 1)
		_, problems := parseAndFollow(t, []byte(file))
		var errors []string
		for _, p := range problems {
			if p.Severity == SeverityError {
				errors = append(errors, p.Path+": "+p.Message+" ("+p.Hint+")")
			}
		}
		if got := strings.Join(errors, "\n"); tt.want == "" && got != "" || !strings.HasPrefix(got, tt.want) {
			t.Errorf("%s: %s; want %s", tt.new, got, tt.want)
		}
		server := file + "secret: MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3ODlhYmNkZWY=\n"
		if _, problems := ParseServer("c.yaml", []byte(server)); Err(problems) != nil {
			t.Errorf("%s: a server refuses it: %v", tt.new, problems)
		}
	}
}

// TestStaticNames: a server of spec.static may be called what a node can be.
func TestStaticNames(t *testing.T) {
	for hostname, want := range map[string]string{
		"cp1.dc1.example.net": "", "CP1": "", "cp1.": "",
		"cp_1":      `"cp_1" is not a valid node name: invalid character '_'`,
		"localhost": `"localhost" is not unique`,
	} {
		_, problems := parseAndFollow(t, []byte(strings.Replace(staticFile, "      hostname: cp1", "      hostname: "+hostname, 1)))
		if err := Err(problems); (err != nil) != (want != "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v; want %q", hostname, err, want)
		}
	}
}
