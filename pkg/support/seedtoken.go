package support

import (
	"regexp"
	"slices"
)

// seedURL matches the token in a userdata serve URL, which gives access to the cluster secret.
var seedURL = regexp.MustCompile(`/seed/([0-9a-f]{32})`)

// seedTokens returns the distinct tokens in the files.
func (f Files) seedTokens() (tokens []string) {
	for _, data := range f {
		for _, m := range seedURL.FindAllSubmatch(data, -1) {
			tokens = append(tokens, string(m[1]))
		}
	}
	slices.Sort(tokens)
	return slices.Compact(tokens)
}
