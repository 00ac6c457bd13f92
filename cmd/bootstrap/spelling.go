package main

import (
	"strings"
	"unicode"

	"github.com/mustermetal/muster/pkg/name"
)

// hardwareID returns a hardware ID in lower case, and without the hyphens of a UUID. It returns
// other text unchanged.
func hardwareID(text string) string {
	if id := strings.ReplaceAll(lower(text), "-", ""); name.CheckHardware(id) == nil {
		return id
	}
	return text
}

// nodeNames splits a list of node names, which are always in lower case.
func nodeNames(list string) []string {
	return strings.FieldsFunc(lower(list), func(r rune) bool { return unicode.IsSpace(r) || r == ',' || r == ';' })
}

func lower(text string) string { return strings.ToLower(strings.TrimSpace(text)) }
