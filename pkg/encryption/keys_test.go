package encryption

import (
	"encoding/base64"
	"fmt"
	"strings"
	"testing"
)

// fixed is a key whose secret is one letter.
func fixed(number int, letter byte) Key {
	return makeKey(number, [keySize]byte([]byte(strings.Repeat(string(letter), keySize))))
}

// written is the whole file of a cluster whose key is exchanged.
const written = head + `apiVersion: apiserver.config.k8s.io/v1
kind: EncryptionConfiguration
resources:
  - resources: [secrets]
    providers:
      - secretbox:
          keys:
            - name: muster-1-3ba3f5f4
              secret: YWFhYWFhYWFhYWFhYWFhYWFhYWFhYWFhYWFhYWFhYWE=
            - name: muster-2-bdb33976
              secret: YmJiYmJiYmJiYmJiYmJiYmJiYmJiYmJiYmJiYmJiYmI=
      - identity: {}
`

func TestConfiguration(t *testing.T) {
	k := Keys{list: []Key{fixed(1, 'a'), fixed(2, 'b')}}
	data, err := k.Configuration()
	if err != nil || string(data) != written {
		t.Errorf("%v, got:\n%s\nwant:\n%s", err, data, written)
	}
	for _, want := range []Keys{k, {list: k.list, plain: true}, New(), New().Add(), Keys{}.Add()} {
		data, err := want.Configuration()
		if err != nil {
			t.Fatal(err)
		}
		if got, err := Parse(data); err != nil || !got.Equal(want) {
			t.Errorf("%v became %v, %v", want, got, err)
		}
	}
}

// What is no key of muster's is refused by a sentence that has nothing of a secret.
func TestParseRefuses(t *testing.T) {
	const a = "YWFhYWFhYWFhYWFhYWFhYWFhYWFhYWFhYWFhYWFhYWE="
	for _, row := range []struct{ old, new, want string }{
		{"", "", "not an EncryptionConfiguration in the format that muster writes"},
		{"kind: Enc", "kinds: Enc", "not an EncryptionConfiguration in the format that muster writes"},
		{a, "!" + a, "must be 32 bytes, base64-encoded"},
		{a, base64.StdEncoding.EncodeToString([]byte("aaaaaaaaaaaaaaaa")), `the secret for key "muster-1-3ba3f5f4" must be 32 bytes, base64-encoded`},
		{"muster-1-3ba3f5f4", "muster-1-3ba3f5f5", "does not have the name that muster assigned to it"},
		{"muster-1-3ba3f5f4", "muster-0-3ba3f5f4", "does not have the name that muster assigned to it"},
		{"muster-1-3ba3f5f4", "key1", `key "key1" does not have the name`},
		{"[secrets]", "[secrets, configmaps]", "unsupported resources: muster encrypts only Secrets"},
		{"secretbox", "aescbc", "not an EncryptionConfiguration in the format that muster writes"},
		{"      - identity: {}\n", "", "unsupported providers: expected one secretbox provider and one identity provider"},
		{"      - identity: {}\n", "      - identity: {}\n      - identity: {}\n", "unsupported providers"},
		{"config.k8s.io/v1", "config.k8s.io/v2", "found kind \"EncryptionConfiguration\" with apiVersion \"apiserver.config.k8s.io/v2\", expected"},
		{"      - identity: {}\n", "      - identity: {}\n---\na: b\n", "unexpected data after the document"},
		{"muster-2-bdb33976\n              secret: YmJiYmJiYmJiYmJiYmJiYmJiYmJiYmJiYmJiYmJiYmI=", "muster-1-3ba3f5f4\n              secret: " + a, `key "muster-1-3ba3f5f4" is listed twice`},
		{"{}\n", "{}\n" + strings.Repeat("#", fileLimit), "expected at most 16384"},
	} {
		text := strings.Replace(written, row.old, row.new, 1)
		if row.old == "" {
			text = ""
		} else if text == written {
			t.Fatalf("%q is not in the file", row.old)
		}
		k, err := Parse([]byte(text))
		if err == nil || !strings.Contains(err.Error(), row.want) || strings.Contains(err.Error(), "YWFh") || !k.None() {
			t.Errorf("%q for %q: %v, %v; want %q", row.new, row.old, k, err, row.want)
		}
	}
	none := strings.Replace(written, written[strings.Index(written, "          keys:"):strings.Index(written, "      - identity")], "          keys: []\n", 1)
	if _, err := Parse([]byte(none)); err == nil || err.Error() != "no key found" {
		t.Errorf("without keys: %v", err)
	}
}

func TestKeysPrintNoSecret(t *testing.T) {
	k := Keys{list: []Key{fixed(1, 'a')}}
	for _, format := range []string{"%v", "%+v", "%#v", "%s", "%q", "%x"} {
		for _, v := range []any{k, k.list[0], &k, []Keys{k}} {
			if text := fmt.Sprintf(format, v); strings.Contains(text, "97") || strings.Contains(text, "aaa") || strings.Contains(text, "616161") || strings.Contains(text, "0x61") {
				t.Errorf("%s of %T: %s", format, v, text)
			}
		}
	}
}
