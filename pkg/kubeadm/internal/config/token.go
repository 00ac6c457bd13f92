package config

import (
	"encoding/base32"
	"fmt"
	"io"
	"strings"

	"github.com/mustermetal/muster/pkg/cluster"
)

// NewToken generates a bootstrap token: a 6-character ID and a 16-character secret (80 random
// bits), both from [a-z0-9].
func NewToken(random io.Reader) (cluster.Secret, error) {
	raw := make([]byte, 14)
	if _, err := io.ReadFull(random, raw); err != nil {
		return "", fmt.Errorf("creating a bootstrap token: %w", err)
	}
	text := func(b []byte) string {
		return strings.ToLower(base32.StdEncoding.WithPadding(base32.NoPadding).EncodeToString(b))
	}
	return cluster.Secret(text(raw[:4])[:6] + "." + text(raw[4:])), nil
}
