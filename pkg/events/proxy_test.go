package events

import (
	"log/slog"
	"net/http"
	"testing"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/test/corporate"
)

func TestOnlyTheWebhookUsesTheProxy(t *testing.T) {
	if !corporate.Isolated(t) {
		return
	}
	proxy := corporate.StartProxy(t, "127.0.0.1")
	corporate.Serve(t, corporate.Listen(t, 80), http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	const to = "http://mirror.corp.test/events"
	e := For(cluster.Spec{Proxy: cluster.Proxy{HTTP: proxy.URL}}, slog.Default())
	if err := e.webhook.post(t.Context(), to, nil); err != nil {
		t.Error(err)
	}
	if err := e.platform.post(t.Context(), to, nil); err == nil || len(proxy.Requests(t)) != 1 {
		t.Errorf("the platform's event used the proxy: %v, %q", err, proxy.Requests(t))
	}
}
