package kubeadm

import (
	"context"
	"errors"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/mustermetal/muster/pkg/kubeapi"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/plan"
)

// outage makes some requests fail, counted from 1 and timed from the first.
type outage func(ctx context.Context, request int, elapsed time.Duration) error

func (o outage) start() func(context.Context) error {
	var first time.Time
	requests := 0
	return func(ctx context.Context) error {
		if requests++; requests == 1 {
			first = time.Now()
		}
		return o(ctx, requests, time.Since(first))
	}
}

func (o outage) every(n int) outage {
	return func(ctx context.Context, request int, elapsed time.Duration) error {
		if request%n != 0 {
			return nil
		}
		return o(ctx, request, elapsed)
	}
}

func (o outage) lasting(d time.Duration) outage {
	return func(ctx context.Context, request int, elapsed time.Duration) error {
		if elapsed >= d {
			return nil
		}
		return o(ctx, request, elapsed)
	}
}

func answering(code int) outage {
	return func(context.Context, int, time.Duration) error { return &kubeapi.StatusError{Code: code} }
}

var (
	throttling        = answering(http.StatusTooManyRequests)
	refusing   outage = func(context.Context, int, time.Duration) error { return syscall.ECONNREFUSED }
	hanging    outage = func(ctx context.Context, _ int, _ time.Duration) error { <-ctx.Done(); return ctx.Err() }
)

func TestKubeletTrial(t *testing.T) {
	for name, c := range map[string]struct {
		outage      outage
		worker, bad bool
		why         string // of the rollback
	}{
		"some requests are throttled":        {outage: throttling.every(50)},
		"some are throttled on a worker":     {outage: throttling.every(7), worker: true},
		"some requests are slow":             {outage: hanging.every(20)},
		"some time out in etcd":              {outage: answering(http.StatusInternalServerError).every(20)},
		"all are throttled for half an hour": {outage: throttling.lasting(30 * time.Minute)},
		"all are slow for five minutes":      {outage: hanging.lasting(5 * time.Minute)},
		"a worker is cut off for an hour":    {outage: refusing.lasting(time.Hour), worker: true},

		"a broken kubelet and throttling":       {outage: throttling.every(2), bad: true, why: "has not reported"},
		"a broken kubelet on a worker":          {outage: refusing.every(2), worker: true, bad: true, why: "has not reported"},
		"the kubelet stops its API server":      {outage: refusing, why: "connection refused: timed out after 3m0s"},
		"the kubelet's API server crash-loops":  {outage: refusing.every(30), why: "connection refused: timed out after 3m0s"},
		"the kubelet's API server hangs always": {outage: hanging, why: "no response for 10m0s"},
	} {
		t.Run(name, func(t *testing.T) {
			s := toUpgrade(t)
			s.begin(next)
			if c.bad {
				s.bad = next
			}
			if c.worker {
				if err := os.Remove(filepath.Join(s.root, layout.AdminConf)); err != nil {
					t.Fatal(err)
				}
			}
			read, fail := s.u.node, c.outage.start()
			s.u.node = func(ctx context.Context, name string) (Node, bool, error) {
				if len(s.started) > 0 { // kubeadm has run
					if err := fail(ctx); err != nil {
						return Node{}, false, err
					}
				}
				return read(ctx, name)
			}
			s.expectEnd(c.why)
		})
	}
}

// expectEnd runs the upgrade, which must be rolled back for a reason, or succeed if that is empty.
func (s *upgraded) expectEnd(why string) {
	s.t.Helper()
	want := plan.UpgradeDone
	if why != "" {
		want = plan.UpgradeReturned
	}
	if last, hindered := s.end(); last.Stage != want || !strings.Contains(last.Why, why) {
		s.t.Errorf("the upgrade ends as %+v after %q, want %s %q", last, hindered, want, why)
	}
}

func TestAPIServerTrial(t *testing.T) {
	unready := answering(http.StatusInternalServerError)
	for name, c := range map[string]struct {
		outage outage
		gib    int64 // in etcd
		why    string
	}{
		"throttled for half an hour":      {outage: throttling.lasting(30 * time.Minute)},
		"slow for eight minutes":          {outage: hanging.lasting(8 * time.Minute)},
		"a large etcd starts slowly":      {outage: unready.lasting(12 * time.Minute), gib: 8},
		"a small etcd must not take long": {outage: unready.lasting(12 * time.Minute), why: "timed out after 5m0s"},
		"it hangs":                        {outage: hanging.lasting(11 * time.Minute), why: "no response for 10m0s"},
	} {
		t.Run(name, func(t *testing.T) {
			s := toUpgrade(t)
			s.sparse(etcdDatabase, c.gib<<30)
			fail := c.outage.start()
			s.u.healthy = func(ctx context.Context) error {
				if len(s.started) == 0 {
					return nil
				}
				return fail(ctx)
			}
			s.begin(next)
			s.expectEnd(c.why)
		})
	}
}

func TestKubeadmOnBusyAPIServer(t *testing.T) {
	const (
		throttled = "failed to get config map: the server has received too many requests and has asked us to try again later"
		slow      = "failed to get config map: net/http: request canceled (Client.Timeout exceeded while awaiting headers)"
	)
	for name, c := range map[string]struct {
		said     string
		failures int // each takes two minutes
		why      string
	}{
		"throttled":                  {throttled, 12, ""},
		"slow":                       {slow, upgradeTries + 1, ""},
		"it never gets an answer":    {slow, 12, slow},
		"a component does not start": {componentFailed + ": context deadline exceeded", 1, componentFailed},
	} {
		t.Run(name, func(t *testing.T) {
			s := toUpgrade(t)
			now := time.Now()
			s.u.Now = func() time.Time { return now }
			s.kubeadm = func() error {
				if now = now.Add(2 * time.Minute); len(s.started) == c.failures {
					s.kubeadm = nil
				}
				return errors.New(c.said)
			}
			s.begin(next)
			s.expectEnd(c.why)
		})
	}
}
