// Package metrics writes what one server knows of itself in Prometheus' text format.
//
// Floor 1, for muster's own programs. It does without the client library: the agent is near its
// budget of size.
package metrics

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/mustermetal/muster/pkg/member"
)

// Counted maps messages of the journal to the series that counts them, so that the two agree.
var Counted = map[string][2]string{
	"route added":         {"repairs", "route"},
	"address added to lo": {"repairs", "address"},
	"firewall written":    {"repairs", "firewall"},
	"this server's node was deleted from Kubernetes and is created again": {"repairs", "node"},
	"enrolment refused":           {"refusals", "key"},
	"a server waits for approval": {"refusals", "door"},
}

// Counts is a handler that counts those messages, and passes all on.
type Counts struct {
	slog.Handler
	of map[string]*atomic.Int64
}

// Count puts one before another.
func Count(next slog.Handler) Counts {
	c := Counts{next, map[string]*atomic.Int64{}}
	for message := range Counted {
		c.of[message] = new(atomic.Int64)
	}
	return c
}

// Handle implements slog.Handler.
func (c Counts) Handle(ctx context.Context, r slog.Record) error {
	if n := c.of[r.Message]; n != nil {
		n.Add(1)
	}
	return c.Handler.Handle(ctx, r)
}

// WithAttrs implements slog.Handler.
func (c Counts) WithAttrs(attrs []slog.Attr) slog.Handler {
	return Counts{c.Handler.WithAttrs(attrs), c.of}
}

// series are the values of one metric, by their labels.
type series map[string]int64

var escape = strings.NewReplacer(`\`, `\\`, `"`, `\"`, "\n", `\n`)

func labels(pairs ...string) string {
	var all []string
	for pair := range slices.Chunk(pairs, 2) {
		all = append(all, pair[0]+`="`+escape.Replace(pair[1])+`"`)
	}
	return "{" + strings.Join(all, ",") + "}"
}

func one[N int | int64 | uint64](n N) series { return series{"": int64(n)} }

func is(yes bool) int64 { return map[bool]int64{true: 1}[yes] }

func moment(t time.Time) series {
	if t.IsZero() {
		return nil
	}
	return one(t.Unix())
}

// Text has the metrics of a server, which last saw causes of these kinds.
func Text(s member.Status, causes []string, counts Counts) string {
	var b strings.Builder
	write := func(name, help string, values series) {
		kind := map[bool]string{true: "counter", false: "gauge"}[strings.HasSuffix(name, "_total")]
		fmt.Fprintf(&b, "# HELP muster_%s %s\n# TYPE muster_%[1]s %[3]s\n", name, help, kind)
		for _, l := range slices.Sorted(maps.Keys(values)) {
			b.WriteString("muster_" + name + l + " " + strconv.FormatInt(values[l], 10) + "\n")
		}
	}
	sessions, held, failing, problems, counted := series{}, series{}, series{}, series{}, map[string]series{"repairs": {}, "refusals": {}}
	for _, p := range s.Network.Peers {
		sessions[labels("router", p.Address.String())] = is(p.State == "established")
	}
	for _, p := range s.Network.ElasticIPs {
		held[labels("address", p.Addr().String())] = 1
	}
	if s.Health != nil {
		for _, c := range s.Health.Failed {
			failing[labels("check", c.Name)] = 1
		}
	}
	for _, kind := range causes {
		problems[labels("kind", kind)] = 1
	}
	for message, as := range Counted {
		counted[as[0]][labels("what", as[1])] = counts.of[message].Load()
	}
	write("info", "This server, and what it runs.", series{labels("name", s.Name, "role", string(s.Role), "agent", s.Agent.SHA256, "kubelet", s.Upkeep.Kubelet): 1})
	write("phase", "The phase that this server is in.", series{labels("phase", string(s.Phase)): 1})
	write("phase_start_timestamp_seconds", "When that phase began.", moment(s.Since))
	write("votes", "Founding servers in sight.", one(s.Decree.Votes))
	write("quorum", "Votes that the first decision needs.", one(s.Decree.Quorum))
	upkeep := series{}
	if u := s.Upkeep; u.Task != "" {
		upkeep[labels("task", string(u.Task), "state", u.State)] = u.Since.Unix()
	}
	write("upkeep_state_timestamp_seconds", "When this server's upkeep task entered its state.", upkeep)
	write("upgrade_rolled_back", "Whether this server rolled back an upgrade of Kubernetes or of the agent.", series{
		labels("component", "kubernetes"): is(s.Upkeep.State == member.UpkeepRolledBack), labels("component", "agent"): is(s.Agent.State == member.AgentReturned),
	})
	write("spec_revision", "The revision of the spec that this server runs by.", one(s.Spec.Revision))
	write("bgp_session_up", "Whether the session to a router is established.", sessions)
	write("elastic_ip_held", "Elastic IPs on lo.", held)
	if v := s.Network.Services; v != nil {
		write("service_addresses_announced", "Addresses of Services that this server announces.", one(v.Announced))
	}
	write("certificate_expiry_timestamp_seconds", "When the first certificate of Kubernetes ends.", moment(s.Certificates.End))
	write("ca_expiry_timestamp_seconds", "When the first CA of Kubernetes ends.", moment(s.Certificates.CAEnd))
	write("snapshot_timestamp_seconds", "When the newest snapshot on this server was saved.", moment(s.Snapshots.Newest.Time))
	write("drain_blocked_timestamp_seconds", "When a blocked drain of this node last made progress. Absent if no drain is blocked.", moment(s.Drain.Since))
	write("snapshot_upload_failing", "Whether this server's uploads of snapshots to S3 are failing.", one(is(!s.Snapshots.UploadFailingSince.IsZero())))
	if h := s.Health; h != nil && h.Etcd != nil && h.Etcd.Size > 0 {
		write("etcd_size_bytes", "Size of the database file of this server's etcd member.", one(h.Etcd.Size))
		write("etcd_size_in_use_bytes", "The part of that file that holds data.", one(h.Etcd.SizeInUse))
		write("etcd_quota_bytes", "The size at which etcd refuses writes; 0 without a quota.", one(h.Etcd.Quota))
	}
	write("check_failing", "Checks of this server that fail.", failing)
	write("problem", "Causes in the diagnosis, while something seems wrong from this server.", problems)
	write("repairs_total", "Times that the agent has set what was missing, the first time included.", counted["repairs"])
	write("refusals_total", "Servers that were refused for another key, or began to wait at the door.", counted["refusals"])
	return b.String()
}
