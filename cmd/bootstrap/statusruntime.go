package main

import (
	"cmp"
	"fmt"
	"io"
	"strings"

	"github.com/mustermetal/muster/pkg/member"
)

// writeRuntime prints one line for each combination of runtime versions, with the servers that run it.
func writeRuntime(w io.Writer, servers []member.Status, wide bool) {
	const mostNames = 5
	var lines []string
	names, total := map[string][]string{}, 0
	for _, s := range servers {
		if !isNotice(s) {
			total++
		}
		var parts []string
		for _, c := range s.Runtime {
			if wide || c.Version != "" && c.Name != "crictl" && c.Name != "flannel-cni-plugin" {
				parts = append(parts, c.Name+" "+cmp.Or(c.Version, "unknown"))
			}
		}
		line := oneLine(strings.Join(parts, ", "))
		if line != "" && names[line] == nil {
			lines = append(lines, line)
		}
		names[line] = append(names[line], s.Name)
	}
	for _, line := range lines {
		switch on := names[line]; {
		case len(on) == total:
			fmt.Fprintf(w, "runtime: %s\n", line)
		case len(on) > mostNames && !wide:
			fmt.Fprintf(w, "runtime on %s and %d more: %s\n", strings.Join(on[:mostNames], ", "), len(on)-mostNames, line)
		default:
			fmt.Fprintf(w, "runtime on %s: %s\n", strings.Join(on, ", "), line)
		}
	}
}
