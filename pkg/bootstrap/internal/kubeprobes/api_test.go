package kubeprobes

import (
	"crypto/tls"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/vishvananda/netlink"

	"github.com/mustermetal/muster/pkg/kubeapi"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/test/apiserver"
	"github.com/mustermetal/muster/test/netns"
)

func TestMain(m *testing.M) { netns.Main(m, nil) }

func TestWithRealAPIServer(t *testing.T) {
	if testing.Short() {
		t.Skip("starts an API server; run without -short")
	}
	netns.Need(t)
	// The API server needs a default route, and does not proxy to loopback addresses.
	veth := &netlink.Veth{LinkAttrs: netlink.LinkAttrs{Name: "eth0", Flags: net.FlagUp}, PeerName: "peer0"}
	address, _ := netlink.ParseAddr("10.0.0.1/24")
	if err := netlink.LinkAdd(veth); err != nil {
		t.Fatal(err)
	}
	if err := netlink.AddrAdd(veth, address); err != nil {
		t.Fatal(err)
	}
	if err := netlink.RouteAdd(&netlink.Route{Gw: net.IPv4(10, 0, 0, 254)}); err != nil {
		t.Fatal(err)
	}
	api := apiserver.Start(t).API()
	open := client(func() (*kubeapi.API, error) { return api, nil })
	create := func(p kubeapi.Path, format string, args ...any) {
		t.Helper()
		if err := api.Call(t.Context(), http.MethodPost, p, fmt.Appendf(nil, format, args...), nil); err != nil {
			t.Fatal(err)
		}
	}

	for name, test := range map[string]struct {
		code    int // 0: nothing listens
		body    string
		noCert  bool
		failure member.Failure
		detail  string
	}{
		"healthy":      {code: 200, body: "ok"},
		"stopped":      {failure: member.Rejected, detail: "connection refused"},
		"no-cert":      {code: 200, noCert: true, failure: member.BadAnswer, detail: "TLS error: remote error: tls: internal error"},
		"unauthorised": {code: 401, body: "Unauthorized", failure: member.BadAnswer, detail: "does not accept"},
		"forbidden":    {code: 403, body: "Forbidden (user=kube-apiserver-kubelet-client, verb=get)", failure: member.BadAnswer, detail: "does not authorise"},
	} {
		kubelet := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path != "/healthz/ping" {
				t.Errorf("request for %s", r.URL)
			}
			http.Error(w, test.body, test.code)
		}))
		kubelet.Listener.Close()
		var err error
		if kubelet.Listener, err = net.Listen("tcp", "10.0.0.1:0"); err != nil {
			t.Fatal(err)
		}
		kubelet.Config.ErrorLog = log.New(io.Discard, "", 0)
		if test.noCert {
			kubelet.TLS = &tls.Config{GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) { return nil, io.EOF }}
		}
		kubelet.StartTLS()
		at := netip.MustParseAddrPort(kubelet.Listener.Addr().String())
		if test.code == 0 {
			kubelet.Close()
		}
		create(nodesPath, `{"metadata":{"name":%q},"status":{"conditions":[{"type":"Ready","status":"True"}],
			"addresses":[{"type":"InternalIP","address":"10.0.0.1"}],"daemonEndpoints":{"kubeletEndpoint":{"Port":%d}}}}`, name, at.Port())
		if got := pingResult(open.ping(t.Context(), name)); got.Failure != test.failure || got.Skipped || !strings.Contains(got.Detail, test.detail) {
			t.Errorf("%s: %+v", name, got)
		}
		if n, err := open.node(t.Context(), name); err != nil || n.endpoint() != at || !slices.Contains(n.Status.Conditions, condition{"Ready", "True"}) {
			t.Errorf("%s: %+v, %v", name, n, err)
		}
		kubelet.Close()
	}

	create(namespacesPath, `{"metadata":{"name":"shop"}}`)
	shop := namespacesPath.Object("shop")
	for name, spec := range map[string]string{"web": "", "local": `"externalTrafficPolicy":"Local",`, "ranges": `"loadBalancerSourceRanges":["10.1.0.0/16"],`, "empty": ""} {
		create(shop.Object("services"), `{"metadata":{"name":%q},"spec":{%s"type":"LoadBalancer","selector":{"app":"web"},
			"ports":[{"name":"quic","port":80,"protocol":"UDP"},{"name":"http","port":80},{"name":"admin","port":81}]}}`, name, spec)
		if name != "empty" {
			create(shop.Object("endpoints"), `{"metadata":{"name":%q},"subsets":[{
				"addresses":[{"ip":"10.244.1.5","nodeName":"w1"},{"ip":"10.244.2.5","nodeName":"w2"}],"notReadyAddresses":[{"ip":"10.244.3.5","nodeName":"w3"}],
				"ports":[{"name":"quic","port":8443,"protocol":"UDP"},{"name":"http","port":8080},{"name":"admin","port":8081}]}]}`, name)
		}
	}
	both := []netip.AddrPort{back1, back2}
	for _, test := range []struct {
		service, node string
		at            netip.AddrPort
		want          []netip.AddrPort
	}{
		{"web", "w3", front, both}, {"local", "w1", front, both}, {"local", "w3", front, nil}, {"ranges", "w1", front, nil}, {"empty", "w1", front, nil},
		{"web", "w1", netip.MustParseAddrPort("[2001:db8::1]:80"), nil},
	} {
		got, err := open.backends(t.Context(), frontend{namespace: "shop", name: test.service, at: test.at}, test.node)
		if err != nil || !slices.Equal(got.addresses, test.want) || got.restricted != (test.service == "ranges") || test.want != nil && time.Since(got.changed) > time.Hour {
			t.Errorf("%s at %s on %s: %+v, %v", test.service, test.at, test.node, got, err)
		}
	}
}
