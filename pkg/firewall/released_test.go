package firewall

import (
	"bytes"
	"context"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/mustermetal/muster/test/released"
)

// TestReleasedMemory checks that a released state file is read, and written back unchanged.
func TestReleasedMemory(t *testing.T) {
	data, err := released.File("firewall.json")
	if err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(t.TempDir(), "firewall.json")
	if err := os.WriteFile(path, data, 0o600); err != nil {
		t.Fatal(err)
	}
	want := memory{Version: 2, Order: digest("plan"), Script: digest("script"), Listing: digest("listing")}
	k := &Keeper{file: path}
	if got := k.recall(); got != want {
		t.Errorf("read as %+v, want %+v", got, want)
	}
	if err := k.remember(want); err != nil {
		t.Fatal(err)
	}
	if got, err := os.ReadFile(path); err != nil || !bytes.Equal(got, data) {
		t.Errorf("wrote %s (%v), want %s", got, err, data)
	}
}

// impliedFamily is a redundant match in the released scripts.
var impliedFamily = regexp.MustCompile(`(daddr \S+) meta nfproto ipv[46]`)

// TestUpgradeAndRollback passes the table from an agent that uses nft to this one, and back. The
// scripts in testdata/released are what those agents pass to nft.
func TestUpgradeAndRollback(t *testing.T) {
	needNamespace(t)
	var server namespace
	for name, f := range plans(t) {
		if !f.Wanted() {
			continue
		}
		script, err := os.ReadFile(filepath.Join("testdata", "released", name+".nft"))
		if err != nil {
			t.Fatal(err)
		}
		k := New(filepath.Join(t.TempDir(), "firewall.json"), slog.New(slog.DiscardHandler))
		k.lookup = func(context.Context, string) ([]netip.Addr, error) { return nil, nil }
		k.Set(f)
		for range 2 { // the second round starts with the rollback
			server.run(t, string(script), "nft", "--file", "-")
			old := nftListing(t, "--stateless")
			if err := k.remember(memory{2, digest(string(script)), digest(string(script)), digest(old)}); err != nil {
				t.Fatal(err)
			}
			if n := transactions(t, func() { pass(t, k); pass(t, k) }); n != 1 {
				t.Errorf("%s: the takeover took %d transactions, want 1", name, n)
			}
			if diff := cmp.Diff(impliedFamily.ReplaceAllString(old, "$1"), nftListing(t, "--stateless")); diff != "" {
				t.Errorf("%s: the rules changed (-released +now):\n%s", name, diff)
			}
		}
	}
}
