package systempods

import (
	"context"
	"errors"
	"net/http"
	"net/netip"
	"time"

	"github.com/mustermetal/muster/pkg/cluster"
)

// livezTimeout is short because repeated timeouts are judged by the pod's stall time.
const livezTimeout = 2 * time.Second

// healthAddress returns where kube-proxy serves its health checks, or the zero value if it does not
// serve them on this server's loopback or node address.
func healthAddress(k cluster.Kubernetes, node netip.Addr) netip.AddrPort {
	loopback := netip.AddrFrom4([4]byte{127, 0, 0, 1})
	value, set := k.KubeProxy["healthzBindAddress"]
	if !set {
		return netip.AddrPortFrom(loopback, 10256)
	}
	text, _ := value.(string)
	at, err := netip.ParseAddrPort(text)
	if a, bare := netip.ParseAddr(text); bare == nil {
		at, err = netip.AddrPortFrom(a, 10256), nil
	}
	switch {
	case err == nil && at.Addr().IsUnspecified():
		return netip.AddrPortFrom(node, at.Port())
	case err == nil && (at.Addr().IsLoopback() || at.Addr() == node):
		return at
	}
	return netip.AddrPort{}
}

// proxySymptom asks a running kube-proxy for its health. A closed port is no symptom, because
// kube-proxy also works if it cannot listen.
func (w *Watcher) proxySymptom(ctx context.Context, of component, p pod) (s symptom, found bool) {
	livez := func() (code int, timedOut bool) {
		ctx, cancel := context.WithTimeout(ctx, livezTimeout)
		defer cancel()
		code, err := w.host.Livez(ctx, w.proxyHealth)
		return code, errors.Is(err, context.DeadlineExceeded)
	}
	name := p.Metadata.Name
	s = symptom{code: codeKubeProxy, component: of.name, key: p.Metadata.UID + "health", patience: briefly / 2}
	code, timedOut := livez()
	if timedOut {
		// A process that is only starved accumulates stall time while a request is waiting for it.
		before, known := w.host.Stalled(p.Metadata.UID)
		code, timedOut = livez()
		if after, _ := w.host.Stalled(p.Metadata.UID); timedOut && (!known || after > before) {
			s.key, s.patience = p.Metadata.UID+"starved", slowly
		}
	}
	switch {
	case timedOut:
		s.text = "kube-proxy (pod kube-system/" + name + ") is not responding"
		s.remedy = of.effect + " To restart it, run kubectl -n kube-system delete pod " + name + "."
	case code == http.StatusServiceUnavailable:
		s.text = "kube-proxy (pod kube-system/" + name + ") has stopped syncing its rules"
		s.remedy = of.effect + " Run kubectl -n kube-system logs " + name + "."
	}
	return s, s.text != ""
}
