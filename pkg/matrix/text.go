package matrix

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/mustermetal/muster/pkg/member"
)

// Summary counts the paths.
func (m Matrix) Summary() string {
	passed, failed := m.Counts()
	var open, without int
	for _, r := range m {
		open += r.Undecided
		for _, n := range r.Skipped {
			without += n
		}
	}
	text, probed := "No path was probed.", passed+failed+open
	switch {
	case failed > 0 && open > 0:
		text = fmt.Sprintf("%d of %d probed paths failed, and %d had no verdict.", failed, probed, open)
	case failed > 0:
		text = fmt.Sprintf("%d of %d probed paths failed.", failed, probed)
	case open > 0:
		text = fmt.Sprintf("%d of %d probed paths had no verdict, and may be failing. Run bootstrap doctor --cluster again.", open, probed)
	case passed > 0:
		text = fmt.Sprintf("All %d probed paths work.", passed)
	}
	if without > open {
		text += " " + pathCount(without-open) + " skipped."
	}
	return text
}

func pathCount(n int) string {
	if n == 1 {
		return "1 path was"
	}
	return fmt.Sprintf("%d paths were", n)
}

// skipReasons returns the most frequent reasons why paths have no result.
func (m Matrix) skipReasons() (lines []string) {
	counts := map[string]int{}
	for _, r := range m {
		for reason, n := range r.Skipped {
			counts[reason] += n
		}
	}
	reasons := slices.SortedFunc(maps.Keys(counts), func(a, b string) int { return cmp.Or(counts[b]-counts[a], cmp.Compare(a, b)) })
	for _, reason := range reasons[:min(len(reasons), maxReasons)] {
		lines = append(lines, pathCount(counts[reason])+" left without a result: "+reason)
	}
	return lines
}

// Omitted says which servers Focus leaves out, or returns "".
func (m Matrix) Omitted() string {
	shown, involved := m.Focus()
	switch {
	case len(shown) == len(m):
		return ""
	case involved == 0:
		return fmt.Sprintf("None of the %d servers has a failure to show.", len(m))
	case involved == len(shown):
		return fmt.Sprintf("Only the servers that are involved in failures are shown (%d of %d).", involved, len(m))
	}
	return fmt.Sprintf("%d of %d servers are involved in failures; %d of them are shown.", involved, len(m), len(shown))
}

// Details returns what the symbols do not show: why servers could not probe, the targets of the
// failures in Row.Others, and why paths were skipped. The lines contain text from other servers.
func (m Matrix) Details() (lines []string) {
	const maxLines, maxNames = 10, 5
	var texts []string
	senders := map[string][]string{}
	add := func(name, text string) {
		if len(senders[text]) == 0 {
			texts = append(texts, text)
		}
		if !slices.Contains(senders[text], name) {
			senders[text] = append(senders[text], name)
		}
	}
	for _, r := range m {
		if r.Note != "" {
			add(r.Name, r.Note)
		}
	}
	for _, r := range m {
		for _, p := range r.Failures {
			if p.Path != member.PathPod {
				add(r.Name, strings.TrimSuffix(fmt.Sprintf("%s probe to %s failed (%s): %s", p.Path, p.To, p.Failure, p.Detail), ": "))
			}
		}
	}
	for _, text := range texts[:min(len(texts), maxLines)] {
		names := senders[text]
		who := strings.Join(names[:min(len(names), maxNames)], ", ")
		if len(names) > maxNames {
			who += fmt.Sprintf(" and %d more", len(names)-maxNames)
		}
		lines = append(lines, who+": "+text)
	}
	if len(texts) > maxLines {
		lines = append(lines, fmt.Sprintf("%d more; see bootstrap doctor --cluster -o json", len(texts)-maxLines))
	}
	return append(lines, m.skipReasons()...)
}

// Lines returns the result of Focus as a table with a legend, followed by the details and the summary.
func (m Matrix) Lines() (lines []string) {
	if shown, _ := m.Focus(); len(shown) > 0 {
		lines = append(append(shown.table(), ""), shown.legendLines()...)
	}
	if text := m.Omitted(); text != "" {
		lines = append(lines, text)
	}
	return append(append(lines, m.Details()...), m.Summary())
}

func (m Matrix) table() []string {
	const maxName = 20
	width := len("FROM")
	for _, r := range m {
		width = min(max(width, len(r.Name)), maxName)
	}
	header := fmt.Sprintf("   %-*s", width, "FROM")
	for i := range m {
		header += fmt.Sprintf("%3d", i+1)
	}
	lines := []string{strings.Repeat(" ", width+5) + "TO POD ON SERVER", header + "  DNS IP KUBELET LB"}
	for i, r := range m {
		name := r.Name
		if len(name) > maxName { // names usually differ at the end
			name = name[:6] + ".." + name[len(name)-maxName+8:]
		}
		line := fmt.Sprintf("%2d %-*s", i+1, width, name)
		for _, symbol := range r.Pods {
			line += fmt.Sprintf("%3c", symbol)
		}
		line += fmt.Sprintf("%4c%3c%6c%5c", r.Others[0], r.Others[1], r.Others[2], r.Others[3])
		lines = append(lines, strings.TrimRight(line, " "))
	}
	return lines
}

func (m Matrix) legendLines() (lines []string) {
	line := ""
	for _, k := range m.Legend() {
		entry := fmt.Sprintf("%c %s", k.Symbol, k.Meaning)
		if len(line)+len(entry) > 80 {
			lines, line = append(lines, strings.TrimSpace(line)), ""
		}
		line += entry + "    "
	}
	return append(lines, strings.TrimSpace(line), "IP is a Service's cluster IP, and LB a LoadBalancer address. Blank: not probed.")
}
