package egress

import (
	"crypto/tls"
	"errors"
	"net/http"
	"net/url"
	"os"
	"strings"
	"testing"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/test/corporate"
)

func TestClient(t *testing.T) {
	if !corporate.Isolated(t) {
		return
	}
	proxy := corporate.StartProxy(t, "127.0.0.1")
	ok := http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})
	private, system, own := corporate.NewCA(t), corporate.NewCA(t), corporate.NewCA(t)
	corporate.Serve(t, corporate.Listen(t, 80), ok)
	private.Serve(t, corporate.Listen(t, 443), ok)
	system.Serve(t, corporate.Listen(t, 444), ok)
	own.Serve(t, corporate.Listen(t, 445), ok)
	if err := errors.Join(os.MkdirAll("/etc/ssl/certs", 0o755), os.WriteFile("/etc/ssl/certs/ca-certificates.crt", []byte(system.PEM), 0o644)); err != nil {
		t.Fatal(err)
	}
	working, _ := url.Parse(proxy.URL)
	wrong := strings.Replace(proxy.URL, corporate.ProxyUser, "nobody", 1)
	for _, row := range []struct {
		name, proxy, url, want string
		base                   *http.Transport
		untrusted, direct      bool
	}{
		{name: "http", proxy: proxy.URL, url: "http://mirror.corp.test", want: "200 OK"},
		{name: "private CA", proxy: proxy.URL, url: "https://mirror.corp.test", want: "200 OK"},
		{name: "system CA", proxy: proxy.URL, url: "https://mirror.corp.test:444", want: "200 OK"},
		{name: "CA of the client", proxy: proxy.URL, url: "https://mirror.corp.test:445", want: "200 OK", base: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: withCAs(nil, own.PEM)}}},
		{name: "proxy of the client", url: "https://mirror.corp.test", want: "200 OK", base: &http.Transport{Proxy: http.ProxyURL(working)}},
		{name: "noProxy", proxy: proxy.URL, url: "https://registry.corp.test", want: "lookup registry.corp.test", direct: true},
		{name: "unknown CA", proxy: proxy.URL, url: "https://mirror.corp.test", want: remedyTrust, untrusted: true},
		{name: "no password", proxy: "http://127.0.0.1:3128", url: "https://mirror.corp.test", want: "127.0.0.1:3128 returned 407 Proxy Authentication Required; " + remedyCredentials},
		{name: "no password, http", proxy: "http://127.0.0.1:3128", url: "http://mirror.corp.test", want: remedyCredentials},
		{name: "wrong user", proxy: wrong, url: "https://mirror.corp.test", want: remedyCredentials},
		{name: "blocked", proxy: proxy.URL, url: "https://" + corporate.BlockedHost, want: "403 Forbidden; " + remedyRefused},
		{name: "blocked, http", proxy: proxy.URL, url: "http://" + corporate.BlockedHost, want: remedyRefused},
		{name: "proxy is down", proxy: proxy.URL + "0", url: "https://mirror.corp.test", want: "connection refused; " + remedyUnreachable, direct: true},
	} {
		t.Run(row.name, func(t *testing.T) {
			spec := cluster.Spec{Proxy: cluster.Proxy{HTTP: row.proxy, HTTPS: row.proxy, NoProxy: []string{"registry.corp.test"}}}
			if !row.untrusted {
				spec.Trust.CAs = []string{private.PEM}
			}
			base := &http.Client{}
			if row.base != nil {
				base.Transport = row.base
			}
			before := len(proxy.Requests(t))
			var got string
			if response, err := Client(spec, base).Get(row.url); err != nil {
				got = err.Error()
			} else {
				got = response.Status
			}
			if !strings.Contains(got, row.want) || strings.Contains(got, corporate.ProxyPassword) {
				t.Errorf("got %q, expected %q and no password", got, row.want)
			}
			if direct := len(proxy.Requests(t)) == before; direct != row.direct {
				t.Errorf("direct = %t", direct)
			}
		})
	}
}

func TestExplainPullLeavesOtherErrorsAlone(t *testing.T) {
	for _, err := range []error{nil, errors.New(`Get "https://10.0.0.1:6443": x509: certificate signed by unknown authority`), errors.New("failed to pull image: not found")} {
		if got := ExplainPull(err); !errors.Is(err, got) {
			t.Errorf("%v became %v", err, got)
		}
	}
}
