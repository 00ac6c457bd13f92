package bootstrap

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/plan"
)

// seals are the certificates of all servers. They last for life, kubelets' too.
type seals struct {
	life     time.Duration
	on       map[string]*sealed // by server's name
	atWork   string             // who renews
	together bool               // two at once
	renewed  []string           // who did, in order
	fails    int                // so many renewals fail
}

// sealed are those of one server.
type sealed struct {
	made, client, serving time.Time // when they end
	names                 []string  // in the API server's certificate
	outdated, asks        bool
	joins                 []plan.Join // what its kubelet asked with
}

// certify gives the servers certificates that last for a while from now on.
func (w *world) certify(life time.Duration, names ...string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.seals = &seals{life: life, on: map[string]*sealed{}}
	for _, name := range names {
		end := time.Now().Add(life)
		w.seals.on[name] = &sealed{made: end, client: end, serving: end, names: namesOf(w.cluster)}
	}
}

func namesOf(c cluster.Cluster) (names []string) {
	for _, e := range c.Spec.Network.ElasticIPs {
		names = append(names, e.Address.Addr().String())
	}
	return append(names, c.Spec.Kubernetes.CertSANs...)
}

func (s *testServer) MissingNames(plan.Node) ([]string, error) {
	_, own, end := fakeCertificates{s}.open()
	defer end()
	return slices.DeleteFunc(namesOf(s.agent().session.Cluster), func(n string) bool { return slices.Contains(own.names, n) }), nil
}

func (s *testServer) AddNames(ctx context.Context, n plan.Node) error {
	missing, err := s.MissingNames(n)
	return errors.Join(err, fakeCertificates{s}.work(ctx, func(_ *seals, own *sealed) { own.names = append(own.names, missing...) }))
}

// keepKubelets does what running kubelets do: they renew their client certificate, and
// one that may ask gets one.
func (w *world) keepKubelets() {
	for name, s := range w.seals.on {
		live := w.named(name).running && time.Now().Before(s.client)
		if left := time.Until(s.client); live && left < w.seals.life/5 || s.asks {
			s.client, s.asks = time.Now().Add(w.seals.life), false
		}
	}
}

type fakeCertificates struct{ s *testServer }

func (f fakeCertificates) open() (*seals, *sealed, func()) {
	f.s.world.mu.Lock()
	f.s.world.keepKubelets()
	return f.s.world.seals, f.s.world.seals.on[f.s.name], f.s.world.mu.Unlock
}

func (f fakeCertificates) Dates() (plan.NodeCertificates, error) {
	all, own, end := f.open()
	defer end()
	one := func(name string, until time.Time) plan.Certificate {
		return plan.Certificate{Name: name, From: until.Add(-all.life - 5*time.Minute), Until: until}
	}
	n := plan.NodeCertificates{Client: one("kubelet.conf", own.client), Serving: one("kubelet.crt", own.serving)}
	if f.s.name[0] == 'c' {
		n.Made = []plan.Certificate{one("apiserver.crt", own.made)}
	}
	return n, nil
}

func (f fakeCertificates) Recover(context.Context) error { return nil }

func (f fakeCertificates) Renew(ctx context.Context, n plan.Node) error {
	if n.Name != f.s.name {
		return fmt.Errorf("the configuration is that of %s", n.Name)
	}
	return f.work(ctx, func(all *seals, own *sealed) {
		own.made, own.outdated = time.Now().Add(all.life), true
		all.renewed = append(all.renewed, f.s.name)
	})
}

// work takes a second, in which no other control plane may work.
func (f fakeCertificates) work(ctx context.Context, do func(all *seals, own *sealed)) error {
	all, _, end := f.open()
	all.together = all.together || all.atWork != ""
	all.atWork = f.s.name
	fails := all.fails > 0
	all.fails--
	end()
	err := session.Sleep(ctx, time.Second)
	all, own, end := f.open()
	defer end()
	all.atWork = ""
	if fails {
		return errors.New("the disk is full")
	}
	do(all, own)
	return err
}

func (f fakeCertificates) Outdated(context.Context) ([]string, error) {
	_, own, end := f.open()
	defer end()
	if own.outdated {
		return []string{"kube-scheduler"}, nil
	}
	return nil, nil
}

func (f fakeCertificates) Restart(_ context.Context, components []string) error {
	_, own, end := f.open()
	defer end()
	own.outdated = own.outdated && !slices.Contains(components, "kube-scheduler")
	return nil
}

func (f fakeCertificates) RenewServing(context.Context) error {
	all, own, end := f.open()
	defer end()
	own.serving = time.Now().Add(all.life)
	return nil
}

func (f fakeCertificates) Rejoin(_ context.Context, _ plan.Node, j plan.Join) error {
	_, own, end := f.open()
	defer end()
	own.joins, own.asks = append(own.joins, j), true
	return nil
}

func (f fakeCertificates) Rejoined() error { return nil }

// ended names the servers with a certificate that has ended, or a component that runs
// with a former one.
func (w *world) ended() (names []string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.keepKubelets()
	for name, s := range w.seals.on {
		now := time.Now()
		if name[0] == 'c' && !now.Before(s.made) || !now.Before(s.client) || !now.Before(s.serving) || s.outdated {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// renewals names who renewed, in order.
func (w *world) renewals() []string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Clone(w.seals.renewed)
}

// sees looks each second until there is no error.
func (w *world) sees(limit time.Duration, what string, look func() error) {
	w.t.Helper()
	for began := time.Now(); ; w.pass(time.Second) {
		err := look()
		if err == nil {
			return
		}
		if time.Since(began) > limit {
			w.t.Fatalf("after %s still waiting for %s: %v", limit, what, err)
		}
	}
}
