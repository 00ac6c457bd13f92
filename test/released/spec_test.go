package released

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mustermetal/muster/pkg/cluster"
)

// TestReleaseReadsSpecs: a spec with keys that the release does not know can be read by its
// servers, which would not hear of the agent that replaces them otherwise.
func TestReleaseReadsSpecs(t *testing.T) {
	needsBuilds(t)
	for _, r := range All {
		t.Run(r.String(), func(t *testing.T) { readsSpecs(t, r) })
	}
}

func readsSpecs(t *testing.T, r Release) {
	former, dir := programs(t, r), t.TempDir()
	layInputs(t, r, dir)
	path := filepath.Join(dir, "cluster.yaml")
	data := readFile(t, path)
	expect := func(t *testing.T, text string, want int) {
		t.Helper()
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, said, code := runLine(t, former, dir, "userdata check -f cluster.yaml"); code != want {
			t.Errorf("the release's check ends with %d, expected %d: %s\n%s", code, want, said, text)
		}
	}
	for name, file := range map[string]string{
		"some keys":                 strings.Replace(string(data), "  network:\n", "  network:\n    bgp: {services: builtin}\n    loadBalancer: {pools: [{name: a, addresses: [147.75.40.8/29], retired: true}]}\n    firewall: {metadata: root}\n", 1),
		"what userdata init writes": string(cluster.Template("k8s-bgp", "5b0c6d1f9e2a47b88c3d4e5f60718293", 3, 3)),
	} {
		t.Run(name, func(t *testing.T) {
			c, problems := cluster.ParseSpec(path, []byte(file), cluster.Beside{})
			if err := cluster.Err(problems); err != nil {
				t.Fatal(err)
			}
			spec, err := cluster.MarshalSpec(cluster.Shared(c))
			if err != nil {
				t.Fatal(err)
			}
			if r.Commit == First.Commit { // later releases know these keys
				expect(t, file, 65)
			}
			expect(t, string(spec), 0)
		})
	}
}
