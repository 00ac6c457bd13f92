package metrics

import (
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/test/golden"
)

func example() string {
	counts := Count(slog.NewTextHandler(new(strings.Builder), nil))
	slog.New(counts).With("a", "b").Info("any message", "event", RouteAdded)
	day := time.Date(2027, 1, 3, 0, 0, 0, 0, time.UTC)
	s := member.Status{Member: member.Member{Name: "cp\"1\n", Role: member.ControlPlane, Phase: member.Ready}, Since: day, Decree: member.Decree{Votes: 5, Quorum: 4}}
	s.Upkeep = member.UpkeepStatus{Task: member.TaskUpgrade, State: member.UpkeepRolledBack, Since: day}
	s.Network = member.NetworkStatus{
		ElasticIPs: []netip.Prefix{netip.MustParsePrefix("203.0.113.10/32")}, Services: &member.ServicesStatus{Announced: 2},
		Peers: []member.PeerStatus{{Address: netip.MustParseAddr("169.254.255.1"), State: "established"}, {Address: netip.MustParseAddr("169.254.255.2")}},
	}
	s.Health, s.Certificates.End, s.Snapshots.Newest.Time = &member.Health{Failed: []member.Check{{Name: "kubelet"}}}, day.AddDate(1, 0, 0), day
	s.Network.Link = &member.LinkStatus{Interfaces: []member.LinkInterface{{Name: "bond0", Carrier: true}}, Addresses: []member.LinkAddress{
		{Address: netip.MustParseAddr("192.168.1.50"), State: member.LinkBlocked, Moves: 1},
		{Address: netip.MustParseAddr("192.168.1.200"), Service: "shop/web", State: member.LinkHeld, Since: day, Cause: member.MoveSilent, Moves: 3, RecentMoves: 2},
		{Address: netip.MustParseAddr("192.168.1.201"), Service: "shop/db", State: member.LinkUnfit},
	}}
	s.Health.Probes = &member.Probes{State: member.ProbesRunning, Results: []member.Probe{
		{Path: member.PathPod, To: "w1"}, {Path: member.PathPod, To: "w2", Skipped: true}, {Path: member.PathDNS, To: "kube-system/kube-dns"},
		{Path: member.PathPod, To: "w3", Failure: member.NoReply, Since: day.Add(time.Hour)}, {Path: member.PathPod, To: "w4", Failure: member.ReplyLost, Since: day},
	}}
	s.Drain.Since = day
	s.Snapshots.UploadFailingSince = day
	s.Health.Etcd = &member.EtcdStatus{Size: 900 << 20, SizeInUse: 600 << 20, Quota: 2 << 30}
	return Text(s, []string{"kubelet"}, counts)
}

func TestText(t *testing.T) { golden.Compare(t, "testdata/metrics.golden", example()) }

// Rules and dashboard name only metrics that exist, and with make check-pages promtool reads all three.
func TestMonitoring(t *testing.T) {
	const docs = "../../docs/monitoring/"
	rules, errRules := os.ReadFile(docs + "alerts.yaml")
	data, err := os.ReadFile(docs + "dashboard.json")
	var dashboard struct {
		Panels []struct{ Targets []struct{ Expr string } }
	}
	if err = errors.Join(errRules, err, json.Unmarshal(data, &dashboard)); err != nil {
		t.Fatal(err)
	}
	for _, name := range regexp.MustCompile(`muster_\w+`).FindAllString(string(rules)+string(data), -1) {
		if !strings.Contains(example(), "# TYPE "+name+" ") {
			t.Errorf("there is no %s", name)
		}
	}
	if os.Getenv("MUSTER_PAGES") == "" {
		return
	}
	queries, asRules := "groups:\n- name: dashboard\n  rules:\n", filepath.Join(t.TempDir(), "dashboard.yaml")
	for i, p := range dashboard.Panels {
		queries += fmt.Sprintf("  - {record: panel%d, expr: %q}\n", i, p.Targets[0].Expr)
	}
	if err := os.WriteFile(asRules, []byte(queries), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, args := range [][]string{{"metrics"}, {"rules", docs + "alerts.yaml", asRules}} {
		cmd := exec.Command("promtool", append([]string{"check"}, args...)...)
		cmd.Stdin = strings.NewReader(example())
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Errorf("%v: %s", err, out)
		}
	}
}
