package metadata

import (
	"regexp"

	"github.com/mustermetal/muster/pkg/cluster"
)

// seedToken matches the part of a userdata serve URL that gives access to the cluster secret.
var seedToken = regexp.MustCompile(`/seed/[0-9a-f]{32}`)

func maskSeedToken(text string) string {
	return seedToken.ReplaceAllLiteralString(text, "/seed/"+cluster.Hidden)
}

// maskedError is an error whose message has no seed token.
type maskedError struct{ error }

func (m maskedError) Error() string { return maskSeedToken(m.error.Error()) }

func (m maskedError) Unwrap() error { return m.error }
