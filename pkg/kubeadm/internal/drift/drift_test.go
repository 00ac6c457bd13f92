package drift

import (
	"strings"
	"testing"
)

func TestDiff(t *testing.T) {
	for _, c := range []struct{ name, actual, desired, want string }{
		{"order of flags", "command: [a, --x=1, --y=2]", "command:\n- a\n- --y=2\n- '--x=1'", ""},
		{"order of volumes", "v: [{name: a, p: 1}, {name: b, p: 2}]", "v: [{name: b, p: 2}, {name: a, p: 1}]", ""},
		{"order of audit rules", "r: [{l: a}, {l: b}]", "r: [{l: b}, {l: a}]", "- r[0].l: a|+ r[0].l: b|- r[1].l: b|+ r[1].l: a"},
		{"an empty element", "resources: [{}]", "", "- resources[0]: {}"},
		{"null", "a: null", "", ""},
		{"false is a value", "a: {b: false}", "", "- a.b: false"},
		{"a flag without a value", "command: [a, --x]", "command: [a]", "- --x="},
		{"a repeated flag", "command: [--x=1, --x=2]", "command: [--x=2]", "- --x=1, 2|+ --x=2"},
		{"environment", "env: [{name: A, value: hunter2}]", "", "- env[A].value: REDACTED"},
		{"a secret flag", "command: [--client-secret, hunter2]", "", "- --client-secret=REDACTED"},
		{"a secret argument", "extraArgs: [{name: token, value: hunter2}]", "", "- extraArgs[token].value: REDACTED"},
		{"a password in a URL", "u: https://me:hunter2@host/a", "", "- u: https://REDACTED@host/a"},
		{"invalid", "a: [hunter2", "", "- (document): invalid YAML"},
	} {
		if got := strings.Join(Diff(Parse([]byte(c.actual)), Parse([]byte(c.desired))), "|"); got != c.want {
			t.Errorf("%s: got %q, expected %q", c.name, got, c.want)
		}
	}
}
