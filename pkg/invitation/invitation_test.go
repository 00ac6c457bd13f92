package invitation

import (
	"encoding/base64"
	"strings"
	"testing"
)

func TestSignAndVerify(t *testing.T) {
	key := strings.Repeat("A", 43) + "="
	public, err := Public(key)
	c, i := Cluster{"id", "sha256:ca"}, Invitation{ID: [8]byte{1, 2, 3, 4, 5, 6, 7, 8}, Until: 1798761600, Servers: 5, Workers: true}
	text, errSign := i.Sign(key, c)
	// Invitations are baked into images, so their bytes stay.
	if want := "AQIDBAUGBwgAAAAAazbsgAAFAc2INCSFvnM8FyisnMr1Qi_tmWgft3Zk847QR6R650rF09BAGnR-xBTsEO8cmFfRtGg46S37PpYpjzVsVTm8bwRzGfI456T1ysm6mNPzP1yFQAXr4ynQ9A1EfLEBwsMtPA"; err != nil || errSign != nil || text != want {
		t.Fatalf("%s (%v, %v), expected %s", text, err, errSign, want)
	}
	shown := Show(text, "key")
	if _, err := Verify(shown, "thief", []string{public}, c); err == nil || strings.Contains(shown, text[len(text)-20:]) || Show("", "key") != "" {
		t.Error("whoever is shown an invitation can use it")
	}
	if got, err := Verify(shown, "key", []string{"no key", public}, c); err != nil || got != i || got.Name() != "0102030405060708" || got.End().Year() != 2027 {
		t.Errorf("%+v, %v", got, err)
	}
	for _, other := range []Cluster{{"other", c.CA}, {c.SpecID, "sha256:other"}} {
		if _, err := Verify(shown, "key", []string{public}, other); err == nil {
			t.Errorf("it is good for %v", other)
		}
	}
	data, _ := base64.RawURLEncoding.DecodeString(shown)
	for at := range data {
		data[at] ^= 1
		for _, changed := range [][]byte{data, data[:at]} {
			if _, err := Verify(base64.RawURLEncoding.EncodeToString(changed), "key", []string{public}, c); err == nil {
				t.Errorf("it is good when changed or cut at byte %d", at)
			}
		}
		data[at] ^= 1
	}
	if _, err := i.Sign("secret!", c); err == nil || strings.Contains(err.Error(), "secret!") {
		t.Errorf("with no key: %v", err)
	}
}
