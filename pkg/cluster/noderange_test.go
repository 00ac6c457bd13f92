package cluster

import (
	"strings"
	"testing"
)

func TestNodePrefixLengthErrors(t *testing.T) {
	for _, row := range []struct{ pods, length, hint string }{
		{"172.16.0.0/12", "ipv4: 31", "use 28"},
		{"172.16.0.0/12", "ipv4: 0", "use 16"},
		{"172.16.0.0/12", "ipv6: 64", "remove it"},
		{"172.16.0.0/20", "ipv4: 22", "use 23,"},
		{"100.64.0.0/10", "ipv4: 28", "use 26,"},
	} {
		file := strings.Replace(string(in("nodePrefixLength: {"+row.length+"}")), "172.16.0.0/12", row.pods, 1)
		_, problems := parseAndFollow(t, []byte(file))
		if len(problems) != 1 || problems[0].Severity != SeverityError || !strings.HasPrefix(problems[0].Hint, row.hint) {
			t.Errorf("%v: got %v", row, problems)
		}
	}
}

func TestEarlierAgentsSeeNodePrefixLengthInUserData(t *testing.T) {
	c := mustParse(t, string(in("nodePrefixLength: {ipv4: 23}")))
	const visible = "\n    nodePrefixLength:\n      ipv4: 23\n"
	if data, err := MarshalServer(c); err != nil || !strings.Contains(string(data), visible) {
		t.Errorf("the server's file hides the key: %v\n%s", err, data)
	}
	data, err := MarshalSpec(c)
	if err != nil || strings.Contains(string(data), visible) {
		t.Errorf("the spec does not hide the key: %v\n%s", err, data)
	}
	if again, problems := ParseSpec("spec", data, Beside{}); again.Spec.Kubernetes.NodePrefixLength.IPv4 != 23 {
		t.Errorf("the key was lost: %v", problems)
	}
}
