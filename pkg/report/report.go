// Package report writes the state of a cluster as one page, which needs nothing from outside.
//
// Floor 2, for muster's own programs. It does without html/template, whose reflection keeps unused
// methods in the agent: every value goes through page.add.
package report

import (
	"cmp"
	_ "embed"
	"fmt"
	"html"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/mustermetal/muster/pkg/diagnosis"
	"github.com/mustermetal/muster/pkg/matrix"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/timeline"
)

// Report is what the page shows.
type Report struct {
	Cluster  string
	Time     time.Time
	Servers  []member.Status
	Causes   []diagnosis.Cause
	Episodes []timeline.Episode
	// Matrix is the result of a sweep. If it is nil, the page shows the recent probes in Servers.
	Matrix matrix.Matrix
}

//go:embed report.css
var style string

type page struct{ strings.Builder }

// add writes markup; each %s is text.
func (p *page) add(markup string, values ...any) {
	for i, v := range values {
		values[i] = html.EscapeString(fmt.Sprint(v))
	}
	fmt.Fprintf(p, markup+"\n", values...)
}

// HTML is the page.
func (r Report) HTML() string {
	r.Servers = slices.DeleteFunc(slices.Clone(r.Servers), func(s member.Status) bool { return s.Name == "" })
	slices.SortFunc(r.Servers, func(a, b member.Status) int {
		return cmp.Or(cmp.Compare(a.Role, b.Role), member.CompareNames(a.Name, b.Name))
	})
	ready := 0
	for _, s := range r.Servers {
		if s.Condition() == string(member.Ready) {
			ready++
		}
	}
	var p page
	p.add(`<!doctype html><html lang="en"><meta charset="utf-8"><meta name="viewport" content="width=device-width,initial-scale=1">`)
	p.add(`<meta http-equiv="Content-Security-Policy" content="default-src 'none'; style-src 'unsafe-inline'"><title>%s: muster</title>`, r.Cluster)
	p.WriteString("<style>" + style + "</style>\n")
	p.add(`<h1>%s</h1><p class="dim">%s of %s servers ready, as of %s</p>`, r.Cluster, ready, len(r.Servers), r.Time.UTC().Format("2006-01-02 15:04:05 UTC"))
	for i, c := range r.Causes {
		p.add(`<p class="cause bad"><b>%s.</b> %s</p>`, i+1, c.Text)
	}
	if len(r.Causes) == 0 {
		p.add(`<p class="cause ok">No problems detected.</p>`)
	}
	r.rack(&p)
	r.probes(&p)
	r.link(&p)
	r.facts(&p)
	p.add(`<h2>Timeline</h2>`)
	for _, e := range slices.Backward(r.Episodes[max(len(r.Episodes)-3, 0):]) {
		p.WriteString(e.SVG())
	}
	return p.String()
}

func state(fine bool) string { return map[bool]string{true: "ok", false: "bad"}[fine] }

// rack numbers the routers, and gives each server a port for each of its sessions.
func (r Report) rack(p *page) {
	up, all := map[netip.Addr]int{}, map[netip.Addr]int{}
	for _, s := range r.Servers {
		for _, peer := range s.Network.Peers {
			if all[peer.Address]++; peer.State == "established" {
				up[peer.Address]++
			}
		}
	}
	routers := slices.SortedFunc(maps.Keys(all), netip.Addr.Compare)
	p.add(`<h2>Rack</h2><div class="routers">`)
	for i, a := range routers {
		p.add(`<div class="router %s"><span class="port %s">%s</span> <b>%s</b><br><small>router, %s of %s sessions up</small></div>`, cmp.Or(map[int]string{0: "bad", all[a]: "ok"}[up[a]], "busy"), state(up[a] > 0), i+1, a, up[a], all[a])
	}
	p.add(`</div><div class="rack %s">`, map[bool]string{true: "few"}[len(r.Servers) <= 8])
	for _, s := range r.Servers {
		class := cmp.Or(map[string]string{"ready": "ok", "silent": "bad", "faulty": "bad", "stopped": "bad"}[s.Condition()], "busy")
		p.add(`<div class="server %s">`, class)
		for _, peer := range s.Network.Peers {
			p.add(`<span class="port %s" title="session to %s: %s">%s</span>`, state(peer.State == "established"), peer.Address, cmp.Or(peer.Reason, peer.State), slices.Index(routers, peer.Address)+1)
		}
		p.add(`<div><b>%s</b><small>%s %s</small>`, s.Name, s.Role, s.Address)
		for _, held := range s.Network.ElasticIPs {
			p.add(`<small class="holds">holds %s</small>`, held.Addr())
		}
		if v := s.Network.Services; v != nil && v.Announced > 0 {
			p.add(`<small class="holds">Service addresses: %s</small>`, v.Announced)
		}
		p.add(`</div><span class="state">%s</span></div>`, s.Condition())
	}
	p.add(`</div>`)
}

// link lists the addresses with `via: link`: Elastic IPs, addresses without exactly one holder, and
// then those that moved last.
func (r Report) link(p *page) {
	const most = 20
	all := diagnosis.Holdings(r.Servers)
	if len(all) == 0 {
		return
	}
	rank := func(h diagnosis.Holding) int {
		switch {
		case h.Service == "":
			return 0
		case len(h.Holders) != 1:
			return 1
		}
		return 2
	}
	slices.SortStableFunc(all, func(a, b diagnosis.Holding) int { return cmp.Or(rank(a)-rank(b), cmp.Compare(a.For, b.For)) })
	p.add(`<h2>Addresses on the link</h2><table>`)
	for _, h := range all[:min(most, len(all))] {
		p.add(`<tr class="%s"><th>%s <small>%s</small></th>`, state(len(h.Holders) == 1), h.Address, cmp.Or(h.Service, "Elastic IP"))
		p.add(`<td><span class="state">%s</span>`, cmp.Or(strings.Join(h.Holders[:min(3, len(h.Holders))], ", "), "no holder"))
		if !h.Since.IsZero() {
			p.add(`<small>since %s</small>`, h.Since.UTC().Format("2006-01-02 15:04:05 UTC"))
		}
		p.add(`<div>%s</div></td></tr>`, h.Why())
	}
	p.add(`</table>`)
	if len(all) > most {
		p.add(`<p class="dim">%s of %s addresses are shown. Run bootstrap status --wide to list all.</p>`, most, len(all))
	}
}

// facts says each once, and names the servers only where they differ.
func (r Report) facts(p *page) {
	day := func(t time.Time, layout string) string {
		return map[bool]string{false: t.UTC().Format(layout)}[t.IsZero()]
	}
	p.add(`<h2>Versions and dates</h2><table>`)
	for _, f := range []struct {
		title string
		of    func(member.Status) string
	}{
		{"Kubelet", func(s member.Status) string { return s.Upkeep.Kubelet }},
		{"API server", func(s member.Status) string { return s.Upkeep.APIServer }},
		{"Agent", func(s member.Status) string { return s.Agent.SHA256[:min(12, len(s.Agent.SHA256))] }},
		{"Spec revision", func(s member.Status) string { return fmt.Sprint(s.Spec.Revision) }},
		{"Certificates expire", func(s member.Status) string { return day(s.Certificates.End, time.DateOnly) }},
		{"CAs expire", func(s member.Status) string { return day(s.Certificates.CAEnd, time.DateOnly) }},
		{"Newest snapshot", func(s member.Status) string { return day(s.Snapshots.Newest.Time, "2006-01-02 15:04 UTC") }},
	} {
		on := map[string][]string{}
		for _, s := range r.Servers {
			if value := f.of(s); value != "" && !s.Time.IsZero() {
				on[value] = append(on[value], s.Name)
			}
		}
		p.add(`<tr><th>%s</th><td>%s`, f.title, map[bool]string{true: "none"}[len(on) == 0])
		for _, value := range slices.Sorted(maps.Keys(on)) {
			who := strings.Join(on[value], ", ")
			if len(on[value]) > 5 {
				who = fmt.Sprint(len(on[value]), " servers")
			}
			p.add(`<div>%s <small>%s</small></div>`, value, who)
		}
		p.add(`</td></tr>`)
	}
	p.add(`</table>`)
}
