package cluster

import (
	"crypto/ed25519"
	"crypto/x509"
	"encoding/pem"
	"io/fs"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

func exampleCA(t *testing.T) string {
	t.Helper()
	key := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	template := &x509.Certificate{IsCA: true, BasicConstraintsValid: true}
	der, err := x509.CreateCertificate(strings.NewReader(strings.Repeat("x", 100)), template, template, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}))
}

// parseOutbound parses staticFile with more keys of spec, next to some files.
func parseOutbound(t *testing.T, keys ...string) (Cluster, []Problem) {
	t.Helper()
	ca := exampleCA(t)
	files := map[string]string{
		"ca.pem": "subject=corp\r\n" + strings.ReplaceAll(ca, "\n", "\r\n"), "key.pem": ca + "-----BEGIN PRIVATE KEY-----\nAAAA\n-----END PRIVATE KEY-----\n",
		"cut.pem": ca + ca[:100], "bad.pem": "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n", "ca.der": "0\x82\x01", "huge.pem": strings.Repeat(ca, 1000),
		"password": "#s3cret/'@ $x\r\n", "empty": "\n", "two": "s3cret\ns3cret\n",
	}
	return ParseBeside("c.yaml", []byte(staticFile+"  "+strings.Join(keys, "\n  ")+"\n"), Beside{Read: func(path string) ([]byte, error) {
		if text, ok := files[path]; ok {
			return []byte(text), nil
		}
		return nil, fs.ErrNotExist
	}})
}

func TestProxyEnv(t *testing.T) {
	c := mustParse(t, strings.Replace(staticFile, "version: v1.37.0", "version: v1.37.0, endpoint: {address: 'api.example.net:6443', external: true}, podSubnets: [10.244.0.0/16], serviceSubnets: [10.96.0.0/16]", 1)+`
  discovery: [{static: [10.99.14.9, 10.99.15.1]}, {subnet: private}, {subnet: 10.99.16.0/24}]
  proxy: {https: "http://user:it's@proxy.example.net/", noProxy: ["*.Corp.example.net", 100.64.0.0/10, 10.99.16.7, "fd00::/8"]}
`)
	c.Spec.Agent.URLs = []string{"http://100.64.0.5/agent", "http://100.200.0.5/agent"}
	c.Spec.Artifacts.Mirrors = []string{"http://10.20.0.5:8080", "https://mirror.example.net", "publishers"}
	const direct = "localhost,.svc,api.example.net,.cluster.local,.corp.example.net," +
		"10.96.0.0/16,10.99.14.8/31,10.99.15.1,10.99.16.0/24,10.244.0.0/16,100.64.0.0/10,127.0.0.0/8,169.254.0.0/16,::1,fd00::/8,fe80::/10," +
		"127.0.0.1,169.254.169.254,100.64.0.5,10.20.0.5"
	const proxy = "http://user:it%27s@proxy.example.net:80"
	if diff := cmp.Diff([]string{"HTTPS_PROXY=" + proxy, "https_proxy=" + proxy, "NO_PROXY=" + direct, "no_proxy=" + direct}, c.Spec.ProxyEnv()); diff != "" {
		t.Error(diff)
	}
	if c.Spec.Proxy.HTTPS = ""; len(c.Spec.ProxyEnv()) > 0 || c.Spec.ProxyEnvFile() != "" {
		t.Errorf("without a proxy: %q", c.Spec.ProxyEnv())
	}
}

func TestOutboundFilesAreEmbeddedAndRedacted(t *testing.T) {
	c, problems := parseOutbound(t, "proxy: {http: 'http://me@proxy:3128', https: 'http://me@proxy:3128', passwordFile: password}", "trust: {cas: [ca.pem]}",
		"registries: [{name: 'r.example.net:5000', ca: ca.pem, username: robot, passwordFile: password}]")
	if err := Err(problems); err != nil {
		t.Fatal(err)
	}
	const password, proxy = "#s3cret/'@ $x", "http://me:%23s3cret%2F%27%40%20$x@proxy:3128"
	want := []any{Proxy{HTTP: proxy, HTTPS: proxy}, exampleCA(t), []Registry{{Name: "r.example.net:5000", CA: exampleCA(t), Username: "robot", Password: password}}}
	data, err := MarshalSpec(Shared(c))
	if err != nil {
		t.Fatal(err)
	}
	revision, problems := ParseSpec("spec", data, Beside{})
	if diff := cmp.Diff(want, []any{revision.Spec.Proxy, revision.Spec.Trust.PEM(), revision.Spec.Registries}); diff != "" || Err(problems) != nil {
		t.Errorf("%v\n%s", Err(problems), diff)
	}

	shown, err := Marshal(Shown(c))
	if err != nil || strings.Contains(string(shown), "s3cret") {
		t.Errorf("%v\n%s", err, shown)
	}
	printed := mustParse(t, string(shown)).Spec
	first := printed.RedactedPassword()
	printed.Proxy = c.Spec.Proxy
	if got := []string{first, printed.RedactedPassword(), c.Spec.RedactedPassword()}; !slices.Equal(got, []string{"spec.proxy", "spec.registries[0].password", ""}) {
		t.Errorf("placeholders: %q", got)
	}
	for _, secret := range []string{password, proxy, "me:" + password, "robot:" + password} {
		if !slices.Contains(Secrets(c), secret) {
			t.Errorf("support archives would keep %q", secret)
		}
	}
}

func TestOutboundProblems(t *testing.T) {
	for key, want := range map[string]string{
		"proxy: {https: 'me:s3cret@proxy'}":                                 "spec.proxy.https: must be an http or https URL",
		"proxy: {https: 'http://me:a/b@s3cret@proxy'}":                      "percent-encode",
		"proxy: {https: 'socks5://proxy'}":                                  "must be an http or https URL",
		"proxy: {https: 'http://proxy/wpad.dat'}":                           "no path",
		"proxy: {https: 'http://proxy:99999'}":                              "must be an http or https URL",
		`proxy: {https: "http://pro'xy"}`:                                   "must be an http or https URL",
		"proxy: {http: 'http://me:s3cret@proxy'}":                           "warning: spec.proxy.http: is not used for https",
		"proxy: {noProxy: [a.example.net]}":                                 "has no effect without a proxy",
		"proxy: {passwordFile: password}":                                   "spec.proxy.https: is missing",
		"proxy: {https: 'http://proxy', passwordFile: password}":            "must contain a user name",
		"proxy: {https: 'http://me:s3cret@proxy', passwordFile: password}":  "cannot contain a password",
		"proxy: {https: 'http://proxy', noProxy: ['a;b']}":                  "noProxy[0]: \"a;b\" is not a host",
		"proxy: {https: 'http://proxy', noProxy: ['*']}":                    "is not a host",
		"proxy: {https: 'http://proxy', noProxy: ['a:80']}":                 "is not a host",
		"trust: {cas: [missing.pem]}":                                       "cas[0]: cannot read the file",
		"trust: {cas: [/etc/ca.pem]}":                                       "is an absolute path",
		"trust: {cas: [key.pem]}":                                           `block of type "PRIVATE KEY"`,
		"trust: {cas: [cut.pem]}":                                           "truncated",
		"trust: {cas: [bad.pem]}":                                           "certificate 1 is invalid",
		"trust: {cas: [ca.der]}":                                            "-inform der",
		"trust: {cas: [huge.pem]}":                                          "exceeds the limit",
		"registries: [{name: '**'}]":                                        "_default for all registries",
		"registries: [{name: ..}]":                                          "must be a host",
		"registries: [{name: 'https://r.example.net/a'}]":                   "must be a host",
		"registries: [{name: r.example.net/team}]":                          "must be a host",
		"registries: [{name: index.docker.io}]":                             "use docker.io",
		"registries: [{name: r}, {name: r}]":                                "already used by element 0",
		"registries: [{name: _default, username: u, password: s3cret}]":     "can only have mirrors",
		"registries: [{name: r, mirrors: [m.example.net]}]":                 "mirrors[0]: must be an http or https URL",
		"registries: [{name: r, mirrors: ['https://u:s3cret@m']}]":          "use https://m; the credentials belong",
		"registries: [{name: r, plainHTTP: true, ca: ca.pem}]":              "cannot be combined",
		"registries: [{name: r, username: u}]":                              "passwordFile: is missing",
		"registries: [{name: r, password: s3cret}]":                         "username: is missing",
		"registries: [{name: r, username: 'a:b', passwordFile: password}]":  "must not contain a colon",
		"registries: [{name: r, username: u, passwordFile: empty}]":         "exactly one line",
		"registries: [{name: r, username: u, passwordFile: two}]":           "exactly one line",
		"registries: [{name: r, passwordFile: password, password: s3cret}]": "mutually exclusive",

		"registries: [{name: r, plainHTTP: true, username: u, password: s3cret}]":                  "unencrypted",
		"registries: [{name: r, mirrors: ['http://m']}, {name: m, username: u, password: s3cret}]": "would send the password",
	} {
		_, problems := parseOutbound(t, key)
		var got string
		for _, p := range problems {
			got += p.String() + "\n" + p.Excerpt()
		}
		if !strings.Contains(got, want) || strings.Contains(got, "s3cret") {
			t.Errorf("%s: expected %q and no password in:\n%s", key, want, got)
		}
	}
}
