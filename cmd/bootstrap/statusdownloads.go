package main

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/mustermetal/muster/pkg/member"
)

// writeDownloads writes one line for each source of a server's unfinished artifacts.
func writeDownloads(w io.Writer, server string, downloads []member.Download) {
	bySource := map[string][]string{}
	for _, d := range downloads {
		source := "downloading from " + d.From
		if d.Waiting {
			source = "waiting to download from " + d.From
		}
		bySource[source] = append(bySource[source], d.Name)
	}
	for _, source := range slices.Sorted(maps.Keys(bySource)) {
		fmt.Fprintf(w, "%s: %s\n", server, oneLine(source+": "+strings.Join(bySource[source], ", ")))
	}
}
