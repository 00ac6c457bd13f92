package input

import (
	"fmt"
	"os"
	"strings"
	"testing"
)

func TestLimitsAreDocumented(t *testing.T) {
	page, err := os.ReadFile("../../docs/limits.md")
	if err != nil {
		t.Fatal(err)
	}
	for row, limit := range map[string]any{
		"the command line":            FormatSize(MaxCommandLine),
		"a key":                       FormatSize(MaxKey),
		"the cluster file":            FormatSize(MaxDocument),
		"the lock file":               FormatSize(MaxDocument),
		"files that the cluster file": FormatSize(MaxIncluded),
		"user-data":                   FormatSize(MaxUserData),
		"state files":                 FormatSize(maxState),
		"add-on manifests":            FormatSize(MaxManifests),
		"an artifact":                 FormatSize(MaxArchive),
		"a snapshot":                  FormatSize(MaxArchive),
		"values in a YAML or JSON":    fmt.Sprintf("%d,000", MaxValues/1000),
		"keys in one YAML mapping":    fmt.Sprintf("%d,000", MaxKeys/1000),
		"levels of nesting":           maxDepth,
	} {
		_, rest, _ := strings.Cut(string(page), "\n| "+row)
		if _, cell, _ := strings.Cut(rest, " | "); !strings.HasPrefix(cell, fmt.Sprint(limit)) {
			t.Errorf("the row %q does not state the limit %v", row, limit)
		}
	}
}
