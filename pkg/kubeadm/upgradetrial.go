package kubeadm

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/mustermetal/muster/pkg/kubeapi"
)

// trialCheckTimeout bounds one check of API server or node.
const trialCheckTimeout = 10 * time.Second

// trial decides whether a component works, by a check every second. A fatal error ends it at once.
//
// An inconclusive check says nothing about the component: it neither restarts steady nor uses
// up within. When such checks have taken busyTimeout, the trial fails, because an API server that
// hangs is broken. It is only hindered if the API server was throttling, or is on another server.
type trial struct {
	check        func(context.Context) error
	inconclusive func(error) bool
	remote       bool

	steady, within, busyTimeout time.Duration
}

// run returns nil when no check has failed for as long as steady, and otherwise the last failure.
func (t trial) run(ctx context.Context) error {
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	var (
		passingSince      time.Time
		spent, unanswered time.Duration
		throttled         bool // since the last conclusive check
	)
	failure, previous := errors.New("the component did not stay healthy"), time.Now()
	for {
		one, cancel := context.WithTimeout(ctx, trialCheckTimeout)
		err := t.check(one)
		cancel()
		took := time.Since(previous)
		previous = previous.Add(took)
		switch {
		case err == nil:
			if passingSince.IsZero() {
				passingSince = previous
			}
			if time.Since(passingSince) >= t.steady {
				return nil
			}
			spent, throttled = spent+took, false
		case ctx.Err() != nil:
		case errors.As(err, new(fatal)):
			return err
		case t.inconclusive(err):
			unanswered, throttled = unanswered+took, throttled || kubeapi.HasCode(err, http.StatusTooManyRequests)
		default:
			spent, throttled, passingSince, failure = spent+took, false, time.Time{}, err
		}
		switch {
		case spent >= t.within:
			return fmt.Errorf("%w: timed out after %s", failure, t.within)
		case unanswered > t.busyTimeout && (throttled || t.remote):
			return hindered{fmt.Errorf("the API server is overloaded or unreachable, so the upgrade is delayed: %w", err)}
		case unanswered > t.busyTimeout:
			return fmt.Errorf("%w: no response for %s", err, t.busyTimeout)
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("%w: %w", failure, context.Cause(ctx))
		case <-tick.C:
		}
	}
}

// awaitSteady returns when check has found nothing wrong for as long as steady, or when ctx ends.
func awaitSteady(ctx context.Context, steady time.Duration, check func(context.Context) error) error {
	return trial{check: check, inconclusive: func(error) bool { return false }, steady: steady, within: maxPlaneTimeout}.run(ctx)
}

// busy reports whether a request was throttled or timed out.
func busy(err error) bool {
	var network net.Error // context.DeadlineExceeded is one
	return kubeapi.HasCode(err, http.StatusTooManyRequests) || kubeapi.HasCode(err, http.StatusGatewayTimeout) || errors.As(err, &network) && network.Timeout()
}

// What kubeadm prints when the API server throttled one of its requests, or was slow.
var (
	throttledTexts = []string{"too many requests"}
	slowTexts      = []string{"deadline exceeded", "timeout exceeded", "request timed out", "handshake timeout", "time allotted", "request did not complete"}
)

// says reports whether the reason why kubeadm failed has one of the lower-case texts.
func says(err error, texts ...string) bool {
	why := strings.ToLower(reason(err))
	return slices.ContainsFunc(texts, func(text string) bool { return strings.Contains(why, text) })
}
