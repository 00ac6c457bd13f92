package session

import (
	"fmt"
	"regexp"
	"strings"
	"time"

	"github.com/mustermetal/muster/pkg/cluster"
)

// passing is what differs each time in errors that say the same: the time of day, how
// long something took, the port that a connection came from, and the name of a temporary file.
var passing = regexp.MustCompile(`\d{4}-\d\d-\d\d[T ]\d\d:\d\d:\d\d[.\d]*(Z| ?[+-]\d\d:?\d\d)?( [A-Z]{3,4})?( m=[+-][.\d]+)?` +
	`|[A-Z][a-z]{2} \d\d? \d\d:\d\d:\d\d UTC|\b(\d+(\.\d+)?(h|m|s|ms|µs|ns))+\b|:\d+->|/\.muster-\S+-\d+`)

// EqualIgnoringTimes says whether two sentences say the same, so that the journal does not get
// a line each time.
func EqualIgnoringTimes(a, b string) bool { return steady(a) == steady(b) }

func steady(sentence string) string { return passing.ReplaceAllString(sentence, "…") }

func FormatTime(t time.Time) string { return t.UTC().Format("2006-01-02 15:04 UTC") }

// ShortHash is enough of a sha256 for a person to compare.
func ShortHash(sum string) string { return sum[:min(12, len(sum))] }

// JoinNames names the first of many.
func JoinNames(names []string) string {
	const most = 10
	if len(names) > most {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:most], ", "), len(names)-most)
	}
	return strings.Join(names, ", ")
}

// Sanitise is another server's text, fit to be shown.
func Sanitise(text string, longest int) string {
	text = cluster.Visible(text)
	return strings.ToValidUTF8(text[:min(len(text), longest)], "")
}
