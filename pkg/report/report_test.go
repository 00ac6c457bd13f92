package report

import (
	"fmt"
	"html"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/mustermetal/muster/pkg/diagnosis"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/timeline"
)

// rackOf has a worker that is off, and one without a session.
func rackOf(n int) Report {
	now := time.Date(2027, 1, 3, 2, 10, 0, 0, time.UTC)
	r, histories := Report{Cluster: "k8s-bgp", Time: now}, []member.History{}
	for i := range n {
		s := member.Status{Member: member.Member{Name: fmt.Sprint("w", i-2), Role: member.Worker, Phase: member.Ready, Address: netip.AddrFrom4([4]byte{10, 99, 14, byte(2*i + 1)})}, Time: now}
		s.Upkeep.Kubelet, s.Agent.SHA256, s.Certificates.End = "v1.36.3", "5f1c9a2e07bd44c3", now.AddDate(1, 0, 0)
		s.Network.Peers = []member.PeerStatus{{Address: netip.MustParseAddr("169.254.255.1"), State: "established"}, {Address: netip.MustParseAddr("169.254.255.2"), State: "established"}}
		at := func(seconds int) time.Time { return now.Add(time.Duration(seconds)*time.Second - time.Hour) }
		joins := 30 + i%7
		switch {
		case i < 3:
			s.Name, s.Role, s.Network.ElasticIPs, joins = fmt.Sprint("cp", i+1), member.ControlPlane, []netip.Prefix{netip.MustParsePrefix("147.75.194.92/32")}, 10+20*i
		case i == 3:
			s = member.Status{Member: s.Member, SilentSince: now}
		case i == 4:
			s.Network.Services = &member.ServicesStatus{Announced: 4}
			s.Network.Peers[1] = member.PeerStatus{Address: s.Network.Peers[1].Address, State: "active", Since: now, Reason: "no answer from <169.254.255.2>"}
		}
		r.Servers = append(r.Servers, s)
		histories = append(histories, member.History{Name: s.Name, Role: s.Role, Marks: []member.Mark{
			{At: at(i % 3), Doing: "metadata"}, {At: at(4), Doing: "preparing"}, {At: at(9), Doing: "waiting"}, {At: at(joins), Doing: "joining"}, {At: at(joins + 19), Doing: "ready"},
		}})
	}
	r.Causes, r.Episodes = diagnosis.Of(r.Servers, true), timeline.Episodes(histories, now)
	return r
}

func TestHTML(t *testing.T) {
	page := rackOf(5).HTML()
	for _, want := range []string{"4 of 5 servers ready", "w1 is unreachable", "3 of 4 sessions up", "holds 147.75.194.92", "&lt;169.254.255.2&gt;", "2028-01-03", "<svg"} {
		if !strings.Contains(page, want) {
			t.Errorf("it lacks %q", want)
		}
	}
	for _, bad := range []string{"%!", "src=", "href=", "url(", "<script", "<169"} {
		if strings.Contains(page, bad) {
			t.Errorf("it has %q", bad)
		}
	}
}

// In a browser nothing is wider than the screen, and the colours follow the system.
func TestInChromium(t *testing.T) {
	dir := os.Getenv("MUSTER_PAGES")
	if dir == "" {
		t.Skip("make check-pages runs it")
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct{ servers, width, height, light int }{{5, 1280, 1300, 1}, {5, 390, 1700, 0}, {100, 1280, 3500, 0}, {100, 390, 8000, 1}} {
		// In a frame, because the window is never as narrow as a phone. The script needs the policy gone.
		page := strings.Replace(withSweep(rackOf(c.servers)).HTML(), "Content-Security-Policy", "", 1) +
			`<script>parent.document.title = document.documentElement.scrollWidth + " " + getComputedStyle(document.body).backgroundColor</script>`
		name := filepath.Join(dir, fmt.Sprintf("%d-servers-%d", c.servers, c.width))
		if err := os.WriteFile(name+".html", fmt.Appendf(nil, `<body style="margin:0"><iframe style="border:0" width=%d height=%d srcdoc="%s"></iframe>`, c.width, c.height, html.EscapeString(page)), 0o644); err != nil {
			t.Fatal(err)
		}
		out, err := exec.Command("unshare", "--user", "--net", "chromium", "--headless", "--no-sandbox", "--hide-scrollbars", "--user-data-dir="+t.TempDir(), fmt.Sprint("--blink-settings=preferredColorScheme=", c.light),
			fmt.Sprintf("--window-size=%d,%d", c.width, c.height), "--screenshot="+name+".png", "--dump-dom", "file://"+name+".html").Output()
		want := fmt.Sprintf("<title>%d %s</title>", c.width, []string{"rgb(13, 17, 23)", "rgb(246, 248, 250)"}[c.light])
		if err != nil || !strings.Contains(string(out), want) {
			t.Errorf("%+v: %v: %.100s, expected %s", c, err, out, want)
		}
	}
}

func TestLinkAddresses(t *testing.T) {
	r := rackOf(3)
	if strings.Contains(r.HTML(), "on the link") {
		t.Error("a cluster without link addresses has a section for them")
	}
	l := &member.LinkStatus{}
	for i := range 200 {
		l.Addresses = append(l.Addresses, member.LinkAddress{Address: netip.AddrFrom4([4]byte{10, 0, 1, byte(i)}), Service: "shop/web", State: member.LinkHeld, Since: r.Time.Add(-time.Hour)})
	}
	l.Addresses[150].Since, l.Addresses[150].Cause, l.Addresses[150].Former = r.Time, member.MoveSilent, "<w2>"
	l.Addresses[199].State = member.LinkUnfit
	r.Servers[0].Network.Link = l
	page := r.HTML()
	for _, want := range []string{"10.0.1.150", "since 2027-01-03 02:10:00 UTC", "&lt;w2&gt; stopped responding", "10.0.1.199", "no holder", "20 of 200 addresses"} {
		if !strings.Contains(page, want) {
			t.Errorf("the page lacks %q", want)
		}
	}
}
