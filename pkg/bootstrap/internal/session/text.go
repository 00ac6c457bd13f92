package session

import (
	"fmt"
	"regexp"
	"strings"
	"time"

	"github.com/mustermetal/muster/pkg/cluster"
)

// volatileText matches the parts that vary between otherwise identical errors: timestamps, durations,
// source ports and temporary file names.
var volatileText = regexp.MustCompile(`\d{4}-\d\d-\d\d[T ]\d\d:\d\d:\d\d[.\d]*(Z| ?[+-]\d\d:?\d\d)?( [A-Z]{3,4})?( m=[+-][.\d]+)?` +
	`|[A-Z][a-z]{2} \d\d? \d\d:\d\d:\d\d UTC|\b(\d+(\.\d+)?(h|m|s|ms|µs|ns))+\b|:\d+->|/\.muster-\S+-\d+`)

// EqualIgnoringTimes reports whether two messages are equal apart from their volatile parts. Callers use
// it to avoid logging the same message repeatedly.
func EqualIgnoringTimes(a, b string) bool { return normalise(a) == normalise(b) }

func normalise(message string) string { return volatileText.ReplaceAllString(message, "…") }

// FormatTime formats a time for messages, in UTC and to the minute.
func FormatTime(t time.Time) string { return t.UTC().Format("2006-01-02 15:04 UTC") }

// ShortHash abbreviates a sha256 for display.
func ShortHash(sum string) string { return sum[:min(12, len(sum))] }

// JoinNames joins names with commas, truncating a long list.
func JoinNames(names []string) string {
	const most = 10
	if len(names) > most {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:most], ", "), len(names)-most)
	}
	return strings.Join(names, ", ")
}

// Sanitise makes text from another server safe to display, and truncates it to longest bytes.
func Sanitise(text string, longest int) string {
	text = cluster.Visible(text)
	return strings.ToValidUTF8(text[:min(len(text), longest)], "")
}
