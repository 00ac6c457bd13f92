package machine

import (
	"context"
	"net/netip"
	"os"
	"path/filepath"
	"reflect"
	"testing"

	"github.com/mustermetal/muster/pkg/agent"
)

// The agent finds this method by type assertion.
var _ interface {
	Allowlist(context.Context, agent.Peer, agent.AllowlistRequest) (agent.AllowlistReply, error)
} = calls{}

func TestAllowlistFile(t *testing.T) {
	f := allowlistFile{filepath.Join(t.TempDir(), "allowlist.json"), "ours"}
	if list, err := f.Load(); list != nil || err != nil {
		t.Errorf("without a file: %v, %v", list, err)
	}
	want := agent.Allowlist{"a": {ControlPlane: true, Addresses: []netip.Addr{netip.MustParseAddr("147.75.100.3"), netip.MustParseAddr("2604:1380::3")}}}
	if err := f.Save(want); err != nil {
		t.Fatal(err)
	}
	if got, err := f.Load(); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %v, %v; want %v", got, err, want)
	}
	const members = `"members":{"a":{"controlPlane":true,"addresses":["147.75.100.3","2604:1380::3"]},"b":{}}}`
	for text, tt := range map[string]struct {
		want  agent.Allowlist
		fails bool
	}{
		`{"version":1,"id":"ours",` + members:   {want: want},
		`{"version":1,"id":"theirs",` + members: {},
		`{"version":2,"id":"ours",` + members:   {fails: true},
		"":                                      {fails: true},
	} {
		if err := os.WriteFile(f.path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if got, err := f.Load(); (err != nil) != tt.fails || !reflect.DeepEqual(got, tt.want) {
			t.Errorf("%s: %v, %v", text, got, err)
		}
	}
}
