package userdata

import (
	"fmt"
	"strings"
	"unicode"
	"unicode/utf16"
)

// escapeYAML escapes non-ASCII characters and installerWords, which must only occur in
// double-quoted strings.
func escapeYAML(text string) string {
	return escape(text, func(r rune) string { return fmt.Sprintf(`\U%08x`, r) })
}

// escapeJSON is escapeYAML for a JSON document.
func escapeJSON(text string) string {
	return escape(text, func(r rune) (out string) {
		for _, unit := range utf16.AppendRune(nil, r) {
			out += fmt.Sprintf(`\u%04x`, unit)
		}
		return out
	})
}

func escape(text string, sequence func(rune) string) string {
	for _, word := range installerWords {
		text = strings.ReplaceAll(text, word, strings.TrimSuffix(word, "=")+sequence('='))
	}
	var b strings.Builder
	for _, r := range text {
		if r > unicode.MaxASCII {
			b.WriteString(sequence(r))
		} else {
			b.WriteRune(r)
		}
	}
	return b.String()
}
