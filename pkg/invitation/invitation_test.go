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
	if want := "AQIDBAUGBwgAAAAAazbsgAAFAbsQrLFJohUOfYcCczd1jfuSs7v_2KvMcpKlPBr78U2FkOXQxvxR97UlCRa0lQE2-GHA5pfRzJfWDw3cuUM7lg4"; err != nil || errSign != nil || text != want {
		t.Fatalf("%s (%v, %v), expected %s", text, err, errSign, want)
	}
	if got, err := Verify(text, []string{"no key", public}, c); err != nil || got != i || got.Name() != "0102030405060708" || got.End().Year() != 2027 {
		t.Errorf("%+v, %v", got, err)
	}
	for _, other := range []Cluster{{"other", c.CA}, {c.SpecID, "sha256:other"}} {
		if _, err := Verify(text, []string{public}, other); err == nil {
			t.Errorf("it is good for %v", other)
		}
	}
	data, _ := base64.RawURLEncoding.DecodeString(text)
	for at := range data {
		data[at] ^= 1
		for _, changed := range [][]byte{data, data[:at]} {
			if _, err := Verify(base64.RawURLEncoding.EncodeToString(changed), []string{public}, c); err == nil {
				t.Errorf("it is good when changed or cut at byte %d", at)
			}
		}
		data[at] ^= 1
	}
	if _, err := i.Sign("secret!", c); err == nil || strings.Contains(err.Error(), "secret!") {
		t.Errorf("with no key: %v", err)
	}
}
