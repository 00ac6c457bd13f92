package cluster

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
)

func withS3(s3 string) []byte {
	return []byte(good + "  upkeep: {snapshots: {recipients: [age1lggyhqrw2nlhcxprm67z43rta597azn8gknawjehu9d9dl0jq3yqqvfafg], s3: {" + s3 + "}}}\n")
}

func TestS3IsChecked(t *testing.T) {
	const key, at = "bucket: abc, secretName: s3, ", `endpoint: "https://s3.example.net", `
	for text, want := range map[string]string{
		key + at + "prefix: a/b=c/, addressing: virtual":                 "",
		key + `endpoint: "https://abc.example.net"`:                      "warning .endpoint",
		key + `endpoint: "https://abc.example.net", addressing: virtual`: "warning .endpoint",
		key + `endpoint: "https://abc.example.net", addressing: path`:    "",
		key + `endpoint: "https://s3.example.net/abc/"`:                  "warning .endpoint",
		key + `endpoint: "https://[fd00::1]:9000", addressing: virtual`:  "error .addressing",
		key + at + "addressing: dns":                                     "error .addressing",
		key + at + "prefix: a//b":                                        "error .prefix",
		key + at + "prefix: a/../b":                                      "error .prefix",
		key + at + "ca: /etc/ssl/SESAME.pem":                             "error .ca",
		key + at + "accessKeyID: a, secretAccessKey: SESAME":             "error .secretName",
		at + "bucket: abc, secretName: SESAME/x":                         "error .secretName",
		at + "bucket: A_b, secretName: s3, addressing: virtual":          "error .bucket",
		at + "bucket: abc":                                               "error ",
	} {
		_, problems := parseAndFollow(t, withS3(text))
		got := ""
		for _, p := range problems {
			if path, ok := strings.CutPrefix(p.Path, "spec.upkeep.snapshots.s3"); ok {
				got += string(p.Severity) + " " + path
			}
			if strings.Contains(p.String(), "SESAME") {
				t.Errorf("%s: a value is shown: %s", text, p)
			}
		}
		if got != want {
			t.Errorf("%s: got %q, want %q: %v", text, got, want, problems)
		}
	}
}

func TestS3InTheManual(t *testing.T) {
	page, err := os.ReadFile("../../docs/snapshots.md")
	example := regexp.MustCompile(`\n      upkeep:\n(.+\n)+`).Find(page)
	c, problems := parseAndFollow(t, []byte(good+strings.ReplaceAll(string(example), "\n    ", "\n")))
	if err != nil || Err(problems) != nil || c.Spec.Upkeep.Snapshots.S3.SecretName != "muster-s3" {
		t.Fatalf("%v, %v\n%s", err, problems, example)
	}
}

func TestS3ReachesTheServers(t *testing.T) {
	public, private, _ := ed25519.GenerateKey(rand.Reader)
	der, err := x509.CreateCertificate(rand.Reader, &x509.Certificate{}, &x509.Certificate{}, public, private)
	if err != nil {
		t.Fatal(err)
	}
	ca := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})
	c, problems := parseAndFollow(t, withS3(fmt.Sprintf(`endpoint: "https://s3.example.net", bucket: abc, secretName: s3, prefix: a, addressing: virtual, ca: %q`, ca)))
	text, err := MarshalSpec(c)
	if err != nil || Err(problems) != nil {
		t.Fatal(err, problems)
	}
	served, problems := ParseSpec("spec", text, Beside{})
	if got := Shown(served).Spec.Upkeep.Snapshots.S3; got != c.Spec.Upkeep.Snapshots.S3 || got.CA != string(ca) {
		t.Errorf("%+v, %v", got, problems)
	}
}
