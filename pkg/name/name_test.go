package name

import (
	"regexp"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

const digits = "0123456789abcdef0123456789abcdef"

func TestParseNode(t *testing.T) {
	for _, text := range []string{"cp1", "cp1.example.net", "w-2", "10", digits, strings.Repeat("a", 63)} {
		if n, err := ParseNode(text); err != nil || n.String() != text {
			t.Errorf("ParseNode(%q) = %q, %v", text, n, err)
		}
	}
	for text, want := range map[string]string{
		"": "is empty", ".": "labels must not be empty", "..": "labels must not be empty", "w2.": "labels must not be empty",
		"=w2": "invalid character '='", "w2/../w3": "invalid character '/'", "w2?x": "invalid character '?'", "w2,w3": "invalid character ','", "w2%2e": "invalid character '%'",
		"W2": "invalid character 'W'", "w2\n": `invalid character '\n'`, "\x1b[2Jw2": `node name "\x1b[2Jw2" is not a valid`, "w\u0000": "invalid character", "w\xff": "invalid character",
		"-w": "hyphen", "w-.x": "hyphen", "localhost": "is not unique", "localhost.localdomain": "is not unique",
		strings.Repeat("a", 64): "at most 63", strings.Repeat("x", 1<<20): "1048576 characters",
	} {
		n, err := ParseNode(text)
		if err == nil || !n.IsZero() || !strings.Contains(err.Error(), want) || len(err.Error()) > 300 {
			t.Errorf("ParseNode(%q) = %q, %v; want an error with %q", text, n, err, want)
		}
	}
	dns1123 := regexp.MustCompile(`^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$`)
	rapid.Check(t, func(t *rapid.T) {
		text := rapid.StringMatching(`[-a-zA-Z0-9._ /é]{0,70}`).Draw(t, "name")
		n, err := ParseNode(text)
		if good := dns1123.MatchString(text) && len(text) <= 63 && !strings.HasPrefix(text+".", "localhost."); good != (err == nil) || good == n.IsZero() {
			t.Fatalf("ParseNode(%q) = %q, %v", text, n, err)
		}
	})
}

func TestIDs(t *testing.T) {
	for what, check := range map[string]func(string) error{"instance": CheckInstance, "hardware": CheckHardware} {
		if err := check(digits); err != nil {
			t.Errorf("%s %q: %v", what, digits, err)
		}
		for _, text := range []string{"", "w2", digits[1:], digits + "0", strings.ToUpper(digits), digits[1:] + "g", digits[1:] + "/"} {
			if err := check(text); err == nil || !strings.Contains(err.Error(), "not 32 lower-case hex digits") {
				t.Errorf("%s %q: %v", what, text, err)
			}
		}
	}
}
