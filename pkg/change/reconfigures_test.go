package change

import (
	"strings"
	"testing"
)

// The API server reloads the settings of an OIDC provider, but must restart to gain or lose one.
func TestReconfigures(t *testing.T) {
	with := func(oidc string) string {
		return strings.Replace(file, "kubernetes: {", "kubernetes: {"+oidc, 1)
	}
	const one, other = "oidc: {issuer: \"https://a\", clientID: x}, ", "oidc: {issuer: \"https://b\", clientID: y}, "
	const policy = "audit: {policy: {rules: [{level: Metadata}]}}, "
	for _, row := range []struct {
		was, is string
		want    bool
	}{
		{one, other, false}, {"", one, true}, {one, "", true},
		{policy, "audit: {policy: {rules: [{level: None}, {level: Request}]}}, ", true}, {"", policy, true}, {policy, "", true},
	} {
		if got := Between(parse(t, with(row.was)), parse(t, with(row.is))); Worst(got) != Apply || Reconfigures(got) != row.want {
			t.Errorf("from %q to %q: %+v, expected a reconfiguration: %t", row.was, row.is, got, row.want)
		}
	}
}
