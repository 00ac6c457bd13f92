package report

import (
	"fmt"
	"strings"

	"github.com/mustermetal/muster/pkg/matrix"
)

// probes draws the matrix. A large cluster gets an overview, and a table of only the failing servers.
func (r Report) probes(p *page) {
	m, source := r.Matrix, "Every server probed every path once for this report."
	if m == nil {
		m, source = matrix.Of(r.Servers), "These are the servers' recent probes. Run bootstrap doctor --cluster to probe every path."
	}
	p.add(`<h2>Data path</h2><p><b>%s</b> <span class="dim">%s</span></p>`, m.Summary(), source)
	if passed, failed := m.Counts(); passed+failed > 0 {
		if len(m) > matrix.MaxShown {
			overview(p, m)
			p.add(`<p>%s</p>`, m.Omitted())
		}
		if shown, _ := m.Focus(); len(shown) > 0 {
			matrixTable(p, shown)
		}
	}
	for _, line := range m.Details() {
		p.add(`<p>%s</p>`, line)
	}
}

func cellClass(symbol byte) string {
	switch {
	case matrix.Fails(symbol):
		return "fails"
	case symbol == matrix.OK:
		return "works"
	}
	return "dim"
}

// glyph replaces the full stop, which is hard to see in a table.
func glyph(symbol byte) string { return strings.ReplaceAll(string(symbol), string(matrix.OK), "✓") }

func matrixTable(p *page, m matrix.Matrix) {
	p.add(`<div class="matrix"><table><tr><th>From \ to the pod on</th>`)
	for i, r := range m {
		p.add(`<th title="%s">%s</th>`, r.Name, i+1)
	}
	p.add(`<th>DNS</th><th>Cluster IP</th><th>Kubelets</th><th>LoadBalancers</th></tr>`)
	for i, r := range m {
		p.add(`<tr><th><small>%s</small> %s</th>`, i+1, r.Name)
		for _, symbol := range []byte(r.Pods + r.Others) {
			p.add(`<td class="%s">%s</td>`, cellClass(symbol), glyph(symbol))
		}
		p.add(`</tr>`)
	}
	p.add(`</table></div><p class="legend">`)
	for _, k := range m.Legend() {
		p.add(`<span><b class="%s">%s</b> %s</span>`, cellClass(k.Symbol), glyph(k.Symbol), k.Meaning)
	}
	p.add(`<span>blank: not probed</span></p>`)
}

// overview draws the paths between pods in a grid of bounded size. If a square covers several paths,
// it shows the worst result.
func overview(p *page, m matrix.Matrix) {
	const maxSquares = 64
	per := (len(m) + maxSquares - 1) / maxSquares
	side := (len(m) + per - 1) / per
	squares := make([]byte, side*side)
	for i, r := range m {
		for j, symbol := range []byte(r.Pods) {
			if at := i/per*side + j/per; matrix.Fails(symbol) || symbol == matrix.OK && squares[at] == 0 {
				squares[at] = symbol
			}
		}
	}
	var works, fails strings.Builder
	for at, symbol := range squares {
		if x, y := at%side*10, at/side*10; symbol == matrix.OK {
			fmt.Fprintf(&works, "M%d %dh3v3h-3z", x+3, y+3)
		} else if symbol != 0 {
			fmt.Fprintf(&fails, "M%d %dh9v9h-9z", x, y)
		}
	}
	p.add(`<svg class="overview" role="img" aria-label="%s" viewBox="-5 -5 %s %[2]s"><path fill="var(--ok)" d="%[3]s"/><path fill="var(--bad)" d="%[4]s"/></svg>`, m.Summary(), side*10+9, works.String(), fails.String())
	p.add(`<p class="dim">Rows are senders and columns are target pods, from %s to %s (servers per row: %s). A large square contains a failed path, a dot only working paths, and a gap no result.</p>`, m[0].Name, m[len(m)-1].Name, per)
}
