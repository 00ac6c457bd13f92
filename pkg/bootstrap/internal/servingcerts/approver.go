package servingcerts

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/kubeapi"
	"github.com/mustermetal/muster/pkg/member"
)

const (
	// Pending requests are checked again with a backoff, because members and their addresses change.
	minRecheck, maxRecheck = time.Second, time.Minute
	// passTimeout bounds how old the member list can be when a request is approved.
	passTimeout = 30 * time.Second
	// passInterval batches requests, so that a burst does not read the directory for each one.
	passInterval = 250 * time.Millisecond
	// reportLifetime is how long the addresses of members other than the requester are cached.
	reportLifetime = time.Minute
	// maxAddresses bounds what is kept of one member's report.
	maxAddresses = 64
)

// members provides muster's records of the servers.
type members interface {
	records(ctx context.Context) ([]member.Record, error)
	// addresses asks the members' agents, and returns nothing for one that does not respond.
	addresses(ctx context.Context, of []member.Record) [][]netip.Addr
}

// approver watches for requests, and makes no other calls while none is pending.
type approver struct {
	spec    cluster.Spec
	log     *slog.Logger
	api     kubernetes
	members members

	queue   queue
	reports map[string]report
	expires time.Time // of the reports
}

func (a *approver) run(ctx context.Context) {
	wake := make(chan struct{}, 1)
	var watching sync.WaitGroup
	defer watching.Wait()
	watching.Go(func() { a.watch(ctx, wake) })

	logFailure := a.failureLogger(ctx, "cannot approve kubelet serving certificates on this server; retrying")
	var recheck <-chan time.Time
	for delay := minRecheck; ; delay = min(2*delay, maxRecheck) {
		select {
		case <-ctx.Done():
			return
		case <-wake:
			delay = minRecheck
		case <-recheck:
		}
		recheck = nil
		pending := a.queue.snapshot()
		if len(pending) == 0 {
			continue
		}
		err := a.pass(ctx, pending)
		if logFailure(err); err != nil {
			delay = min(delay, session.MaxRetryDelay)
		}
		recheck = time.After(delay)
		if session.Sleep(ctx, passInterval) != nil {
			return
		}
	}
}

func (a *approver) watch(ctx context.Context, wake chan<- struct{}) {
	logFailure := a.failureLogger(ctx, "cannot watch for kubelet serving certificate requests on this server; retrying")
	for delay := time.Duration(0); session.Sleep(ctx, delay) == nil; {
		err := a.api.watch(ctx, func(r request, pending bool) {
			if a.queue.observe(r, pending) {
				session.Wake(wake)
			}
		})
		a.queue.endWatch(err == nil)
		if logFailure(err); err == nil {
			delay = 0
		}
		delay = min(max(2*delay, session.MinRetryDelay), session.MaxRetryDelay)
	}
}

// failureLogger logs each error only when it changes, because an API server can be down for hours.
func (a *approver) failureLogger(ctx context.Context, message string) func(error) {
	last := ""
	return func(err error) {
		if err == nil || ctx.Err() != nil {
			last = ""
		} else if !session.EqualIgnoringTimes(err.Error(), last) {
			last = err.Error()
			a.log.Info(message, "error", err)
		}
	}
}

// pass approves or reports each request. A failure for one request does not delay the others.
func (a *approver) pass(ctx context.Context, pending map[*entry]request) error {
	ctx, cancel := context.WithTimeout(ctx, passTimeout)
	defer cancel()
	records, err := a.members.records(ctx)
	if err != nil {
		return fmt.Errorf("reading the directory: %w", err)
	}
	// Most requests contain only the name and the address that the directory stores.
	f := facts{spec: a.spec, members: currentMembers(records)}
	var failed error
	unconfirmed := map[*entry]request{}
	for e, r := range pending {
		if reason := check(r, f); errors.Is(reason, errUnconfirmed) {
			unconfirmed[e] = r
		} else {
			failed = cmp.Or(failed, a.respond(ctx, e, r, reason))
		}
	}
	if len(unconfirmed) == 0 {
		return failed
	}
	if f.reports, err = a.collectReports(ctx, f, slices.Collect(maps.Values(unconfirmed))); err != nil {
		return err
	}
	for e, r := range unconfirmed {
		failed = cmp.Or(failed, a.respond(ctx, e, r, check(r, f)))
	}
	return failed
}

// collectReports asks the requesters for their addresses. If that confirms any request, it also
// asks all other members, which might report the same address.
func (a *approver) collectReports(ctx context.Context, f facts, requests []request) (map[string]report, error) {
	if now := time.Now(); !now.Before(a.expires) {
		a.reports, a.expires = map[string]report{}, now.Add(reportLifetime)
	}
	requesters := map[string]bool{}
	for _, r := range requests {
		requesters[r.Spec.Username] = true
	}
	if err := a.ask(ctx, f.members, func(m member.Record) bool { return requesters[nodePrefix+m.Name] }); err != nil {
		return nil, err
	}
	f.reports = a.reports
	if !slices.ContainsFunc(requests, func(r request) bool { return check(r, f) == nil }) {
		return a.reports, nil
	}
	return a.reports, a.ask(ctx, f.members, func(m member.Record) bool {
		_, known := a.reports[m.Inst]
		return !known
	})
}

// ask updates the reports of the selected members.
func (a *approver) ask(ctx context.Context, all []member.Record, selected func(member.Record) bool) error {
	some := slices.DeleteFunc(slices.Clone(all), func(m member.Record) bool { return !selected(m) })
	replies := a.members.addresses(ctx, some)
	for i, m := range some {
		addresses := replies[i]
		fromAgent := len(addresses) > 0
		if !fromAgent {
			var err error
			if addresses, err = a.api.nodeAddresses(ctx, m.Name); err != nil {
				return fmt.Errorf("reading node %s: %w", m.Name, err)
			}
		}
		a.reports[m.Inst] = report{slices.Clone(addresses[:min(len(addresses), maxAddresses)]), fromAgent}
	}
	return nil
}

// respond approves a request if reason is nil, and otherwise reports the reason.
func (a *approver) respond(ctx context.Context, e *entry, r request, reason error) error {
	name := r.Metadata.Name
	if requestsPath.Object(name) == (kubeapi.Path{}) {
		// Kubernetes allows almost any name for a CSR. A kubelet's is csr-xxxxx, and others are not
		// safe in a path or a shell command.
		reason, name = fmt.Errorf("the name %.100q is not one that a kubelet generates", name), "NAME"
	}
	if reason == nil {
		approved, err := a.api.approve(ctx, r)
		if err != nil {
			return fmt.Errorf("approving a CSR: %w", err)
		}
		if approved {
			a.log.Info("kubelet serving certificate approved", "csr", name, "requester", r.Spec.Username)
		}
		a.queue.done(r)
		return nil
	}
	message := fmt.Sprintf("%s. kubectl logs and exec fail on a node without a valid serving certificate. "+
		"If the request is legitimate, run kubectl certificate approve %s", reason, name)
	if e.logged != message {
		e.logged = message
		a.log.Warn("kubelet serving certificate not approved", "csr", name, "requester", session.Sanitise(r.Spec.Username, 300), "reason", message)
	}
	if !e.warned {
		if err := a.api.warn(ctx, r, "muster did not approve this request: "+message); err != nil {
			return fmt.Errorf("recording an event for a CSR: %w", err)
		}
		e.warned = true
	}
	return nil
}
