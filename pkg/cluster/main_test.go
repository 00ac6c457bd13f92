package cluster

import (
	"flag"
	"os"
	"testing"
)

// TestMain pins the seed of the property tests. To search further, pass another seed with
// -rapid.seed or RAPID_SEED, or 0 for a random one, and raise -rapid.checks.
func TestMain(m *testing.M) {
	if os.Getenv("RAPID_SEED") == "" {
		if err := flag.Set("rapid.seed", "1"); err != nil { // m.Run parses the command line afterwards
			panic(err)
		}
	}
	os.Exit(m.Run())
}
