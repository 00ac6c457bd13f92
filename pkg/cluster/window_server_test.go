package cluster

import (
	"go/build"
	"slices"
	"strings"
	"testing"
)

func TestTimeZonesAreBuiltIn(t *testing.T) {
	p, err := build.ImportDir(".", 0)
	if err != nil || !slices.Contains(p.Imports, "time/tzdata") {
		t.Errorf("the package does not import time/tzdata (%v)", err)
	}
}

func TestUnknownZoneHoldsUpOnlyTheWindow(t *testing.T) {
	file := []byte(`apiVersion: muster/v1alpha1
kind: Cluster
spec:
  upkeep: {window: [{from: "02:00", to: "05:00", zone: Mars/Olympus}]}
`)
	read := func(string) ([]byte, error) { return nil, nil }
	for name, c := range map[string]struct {
		parse   func() (Cluster, []Problem)
		isError bool
	}{
		"operator's file": {func() (Cluster, []Problem) { return Parse("f", file) }, true},
		"applied file":    {func() (Cluster, []Problem) { return ParseSpec("f", file, Beside{Read: read}) }, true},
		"server's file":   {func() (Cluster, []Problem) { return ParseServer("f", file) }, false},
		"stored revision": {func() (Cluster, []Problem) { return ParseSpec("f", file, Beside{}) }, false},
	} {
		_, problems := c.parse()
		i := slices.IndexFunc(problems, func(p Problem) bool { return strings.Contains(p.Message, "time zone") })
		if i < 0 || (problems[i].Severity == SeverityError) != c.isError {
			t.Errorf("%s: got %v", name, problems)
		}
	}
}
