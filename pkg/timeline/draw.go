package timeline

import (
	"fmt"
	"html"
	"slices"
	"strings"
	"time"

	"github.com/mustermetal/muster/pkg/member"
)

// look is how a span is drawn. The colours stay apart for those who confuse red and green.
type look struct {
	letter        byte
	colour, means string
}

var looks = []look{{'s', "#56b4e9", "starting"}, {'.', "#9aa0a6", "waiting"}, {'p', "#e69f00", "preparing"}, {'K', "#0072b2", "kubeadm"}, {'U', "#009e73", "upkeep"}, {'R', "#cc79a7", "repair"}}

func (s Span) look() look {
	switch member.Phase(s.Doing) {
	case member.Identity, member.Metadata, member.Deciding:
		return looks[0]
	case member.Preparing, member.UpkeepFetching:
		return looks[2]
	case member.Initialising, member.Joining:
		return looks[3]
	case member.DoingRestore, member.DoingRejoin, member.Stopped:
		return looks[5]
	}
	if s.waits() {
		return looks[1]
	}
	return looks[4]
}

// place is where a moment lies, from 0 to 1.
func (e Episode) place(t time.Time) float64 {
	return t.Sub(e.From).Seconds() / e.To.Sub(e.From).Seconds()
}

// used are the looks that need a legend.
func (e Episode) used() []look {
	return slices.DeleteFunc(slices.Clone(looks), func(l look) bool {
		return !slices.ContainsFunc(e.Spans, func(s Span) bool { return s.look() == l })
	})
}

// Text fits 80 columns.
func (e Episode) Text() string {
	const width = 60
	var b strings.Builder
	fmt.Fprintln(&b, e.Title())
	for _, name := range e.servers() {
		bar := []byte(strings.Repeat(" ", width))
		for _, s := range e.Spans {
			for i := int(e.place(s.From) * width); s.Server == name && i < min(int(e.place(s.To)*width+.5), width); i++ {
				bar[i] = s.look().letter
			}
		}
		fmt.Fprintf(&b, "%-16.16s |%s|\n", name, bar)
	}
	var legend strings.Builder
	for _, l := range e.used() {
		fmt.Fprintf(&legend, "  %c %s", l.letter, l.means)
	}
	indent := min(16, 80-legend.Len()) // a full legend is wider than the bars
	b.WriteString(strings.Repeat(" ", indent) + legend.String() + "\ncritical path:\n")
	for _, s := range e.Spans {
		if s.Critical && s.took() >= 50*time.Millisecond {
			fmt.Fprintf(&b, "  at %-8s %-16.16s %-13s %s\n", round(s.From.Sub(e.From)), s.Server, s.Doing, round(s.took()))
		}
	}
	return b.String()
}

// SVG needs nothing from outside. It has no fixed width: bars stretch, and text stays readable.
func (e Episode) SVG() string {
	const top, left, room = 74, 17.0, 81.0 // pixels; per cent
	names, row := e.servers(), 24
	if len(names) > 30 {
		row = 14
	}
	x := func(t time.Time) float64 { return left + room*e.place(t) }
	bottom := top + row*len(names)
	var b strings.Builder
	fmt.Fprintf(&b, `<svg xmlns="http://www.w3.org/2000/svg" width="100%%" height="%d" role="img" class="timeline" font-family="system-ui,sans-serif" font-size="12">`+"\n", bottom+26)
	b.WriteString(`<style>.timeline{color:#1f2328;background:#fff}@media(prefers-color-scheme:dark){.timeline{color:#e6edf3;background:#161b22}}.timeline text{fill:currentColor}.timeline g:hover{opacity:.7}</style>` + "\n")
	fmt.Fprintf(&b, `<text x="8" y="18" font-weight="600" font-size="13">%s</text>`+"\n", html.EscapeString(e.Title()))
	legend := append(e.used(), look{colour: "currentColor", means: "critical path"})
	for i, l := range legend {
		at, y, height := 8+i%4*82, 30+i/4*18, 10
		if l.letter == 0 {
			height = 3
		}
		fmt.Fprintf(&b, `<rect x="%d" y="%d" width="10" height="%d" fill="%s"/><text x="%d" y="%d">%s</text>`+"\n", at, y+10-height, height, l.colour, at+14, y+10, l.means)
	}
	for i := range 5 {
		d := e.To.Sub(e.From) * time.Duration(i) / 4
		fmt.Fprintf(&b, `<line x1="%.2f%%" x2="%.2[1]f%%" y1="%d" y2="%d" stroke="currentColor" opacity=".15"/><text x="%.2[1]f%%" y="%[4]d" text-anchor="%s">%s</text>`+"\n",
			x(e.From.Add(d)), top-4, bottom, bottom+16, []string{"start", "middle", "middle", "middle", "end"}[i], round(d))
	}
	for i, name := range names {
		fmt.Fprintf(&b, `<svg y="%d" width="%.0f%%" height="%d"><text x="8" y="%d">%s</text></svg>`+"\n", top+i*row, left-1, row, row/2+2, html.EscapeString(name))
	}
	for _, s := range e.Spans {
		y, bar := top+row*slices.Index(names, s.Server), fmt.Sprintf(`<rect x="%.2f%%" width="%.2f%%"`, x(s.From), max(x(s.To)-x(s.From), .1))
		fmt.Fprintf(&b, `<g><title>%s: %s, %s, from %s</title>%s y="%d" height="%d" fill="%s"/>`,
			html.EscapeString(s.Server), html.EscapeString(s.Doing), round(s.took()), s.From.UTC().Format("15:04:05 UTC"), bar, y, row*2/3, s.look().colour)
		if s.Critical {
			fmt.Fprintf(&b, `%s y="%d" height="3" fill="currentColor"/>`, bar, y+row*2/3+1)
		}
		b.WriteString("</g>\n")
	}
	return b.String() + "</svg>\n"
}
