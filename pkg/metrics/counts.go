package metrics

import (
	"context"
	"log/slog"
	"maps"
	"sync/atomic"
)

// Event is an occurrence that a counter counts. Log it as the value of an attribute, so that the
// journal and the counter agree whatever the message is:
//
//	log.Info("route added", "dst", dst, "event", metrics.RouteAdded)
type Event string

// Events.
const (
	RouteAdded        Event = "route-added"
	AddressAdded      Event = "address-added"
	FirewallWritten   Event = "firewall-written"
	NodeRecreated     Event = "node-recreated"
	EnrolmentRejected Event = "enrolment-rejected"
	JoinRequested     Event = "join-requested"
)

// counter is the name of a metric, without muster_ and _total, and the value of its label "what".
type counter = [2]string

var counters = map[Event]counter{
	RouteAdded:        {"repairs", "route"},
	AddressAdded:      {"repairs", "address"},
	FirewallWritten:   {"repairs", "firewall"},
	NodeRecreated:     {"repairs", "node"},
	EnrolmentRejected: {"refusals", "key"},
	JoinRequested:     {"refusals", "door"},
}

// Counted maps log messages to the series that counts them. It applies only to records without an
// Event, and remains for programs that were written against release 6396cf5.
var Counted = map[string][2]string{
	"route added":         counters[RouteAdded],
	"address added to lo": counters[AddressAdded],
	"firewall written":    counters[FirewallWritten],
	"this server's node was deleted from Kubernetes and is created again": counters[NodeRecreated],
	"enrolment refused":           counters[EnrolmentRejected],
	"a server waits for approval": counters[JoinRequested],
}

// Counts is a log handler that counts events, and passes every record on.
type Counts struct {
	slog.Handler
	totals    map[counter]*atomic.Int64
	byMessage map[string]counter
}

// Count wraps a handler.
func Count(next slog.Handler) Counts {
	c := Counts{next, map[counter]*atomic.Int64{}, maps.Clone(Counted)}
	for _, name := range counters {
		c.totals[name] = new(atomic.Int64)
	}
	for _, name := range c.byMessage {
		c.totals[name] = new(atomic.Int64)
	}
	return c
}

// Handle implements slog.Handler. It counts a record at most once.
func (c Counts) Handle(ctx context.Context, r slog.Record) error {
	name := c.byMessage[r.Message]
	for a := range r.Attrs {
		if a.Value.Kind() != slog.KindAny { // Any would allocate
			continue
		}
		if event, ok := a.Value.Any().(Event); ok {
			name = counters[event]
		}
	}
	if n := c.totals[name]; n != nil {
		n.Add(1)
	}
	return c.Handler.Handle(ctx, r)
}

// WithAttrs implements slog.Handler.
func (c Counts) WithAttrs(attrs []slog.Attr) slog.Handler {
	c.Handler = c.Handler.WithAttrs(attrs)
	return c
}
