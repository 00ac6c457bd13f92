// Package metrics writes what one server knows of itself in Prometheus' text format.
//
// Floor 1, for muster's own programs. It does without the client library: the agent is near its
// budget of size.
package metrics

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/mustermetal/muster/pkg/member"
)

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
	for c, n := range counts.totals {
		counted[c[0]][labels("what", c[1])] = n.Load()
	}
	write("info", "Name, role, agent hash and kubelet version of this server.", series{labels("name", s.Name, "role", string(s.Role), "agent", s.Agent.SHA256, "kubelet", s.Upkeep.Kubelet): 1})
	write("phase", "Current phase of this server.", series{labels("phase", string(s.Phase)): 1})
	write("phase_start_timestamp_seconds", "Time when the current phase began.", moment(s.Since))
	write("votes", "Number of reachable founding servers.", one(s.Decree.Votes))
	write("quorum", "Number of votes required to form the cluster.", one(s.Decree.Quorum))
	upkeep := series{}
	if u := s.Upkeep; u.Task != "" {
		upkeep[labels("task", string(u.Task), "state", u.State)] = u.Since.Unix()
	}
	write("upkeep_state_timestamp_seconds", "Time when this server's upkeep task entered its current state.", upkeep)
	write("upgrade_rolled_back", "Whether this server rolled back a Kubernetes or agent upgrade.", series{
		labels("component", "kubernetes"): is(s.Upkeep.State == member.UpkeepRolledBack), labels("component", "agent"): is(s.Agent.State == member.AgentReturned),
	})
	write("spec_revision", "Active spec revision on this server.", one(s.Spec.Revision))
	write("bgp_session_up", "Whether the BGP session to a router is established.", sessions)
	write("elastic_ip_held", "Elastic IPs that this server holds, on its loopback interface or on the link.", held)
	if s.Role == member.ControlPlane && len(s.Network.Peers) > 0 {
		unplanned := 0
		if w := s.Network.Withdrawals; w != nil {
			unplanned = w.Unplanned
		}
		write("elastic_ip_withdrawals_total", "Unplanned withdrawals of Elastic IPs since the BGP speaker started.", one(unplanned))
	}
	if v := s.Network.Services; v != nil {
		write("service_addresses_announced", "Number of Service addresses that this server announces.", one(v.Announced))
	}
	if l := s.Network.Link; l != nil {
		writeLink(write, *l)
	}
	write("certificate_expiry_timestamp_seconds", "Earliest expiry time of this server's Kubernetes certificates.", moment(s.Certificates.End))
	write("ca_expiry_timestamp_seconds", "Earliest expiry time of the Kubernetes CAs.", moment(s.Certificates.CAEnd))
	write("snapshot_timestamp_seconds", "Time when the newest etcd snapshot on this server was saved.", moment(s.Snapshots.Newest.Time))
	write("drain_blocked_timestamp_seconds", "Time when a blocked drain of this node last made progress. Absent if no drain is blocked.", moment(s.Drain.Since))
	write("snapshot_upload_failing", "Whether this server's snapshot uploads to S3 are failing.", one(is(!s.Snapshots.UploadFailingSince.IsZero())))
	if h := s.Health; h != nil && h.Etcd != nil && h.Etcd.Size > 0 {
		write("etcd_size_bytes", "Size of the etcd database file on this server.", one(h.Etcd.Size))
		write("etcd_size_in_use_bytes", "Bytes in use in the etcd database file.", one(h.Etcd.SizeInUse))
		write("etcd_quota_bytes", "Database size at which etcd rejects writes, or 0 if there is no quota.", one(h.Etcd.Quota))
	}
	if h := s.Health; h != nil && h.Probes != nil {
		writeProbes(write, *h.Probes)
	}
	write("check_failing", "Checks that are failing on this server.", failing)
	write("problem", "Diagnosed cluster problems, by kind. Reported only while this server detects a fault.", problems)
	write("repairs_total", "Number of times the agent created a missing route, address, firewall table or node, including the initial setup.", counted["repairs"])
	write("refusals_total", "Number of enrolments rejected for a key mismatch, and of join requests held for approval.", counted["refusals"])
	return b.String()
}

// writeLink keeps the number of series linear in servers and Services: only the holder exports
// series for the address of a Service.
func writeLink(write func(name, help string, values series), l member.LinkStatus) {
	carrier, held, since, moves, recent, conflicts, known, unheld := series{}, series{}, series{}, series{}, series{}, series{}, series{}, 0
	for _, i := range l.Interfaces {
		carrier[labels("interface", i.Name)] = is(i.Carrier)
	}
	for _, a := range l.Addresses {
		holds, address := a.State == member.LinkHeld, a.Address.String()
		if a.Service != "" && !holds {
			unheld += int(is(a.Holder == ""))
			continue
		}
		if a.Service == "" {
			known[labels("address", address)] = is(holds || a.Holder != "")
		}
		key := labels("address", address, "service", a.Service)
		held[key], moves[key], recent[key] = is(holds), int64(a.Moves), int64(a.RecentMoves)
		conflicts[key] = is(a.Conflict != "" || a.State == member.LinkBlocked)
		if holds && !a.Since.IsZero() {
			since[labels("address", address, "service", a.Service, "cause", string(a.Cause))] = a.Since.Unix()
		}
	}
	write("link_up", "Whether muster-link.service is responding.", one(is(l.Problem == "")))
	write("link_carrier", "Whether an interface that carries link addresses has a carrier.", carrier)
	write("link_address_held", "Whether this server holds a link address. The service label is empty for an Elastic IP.", held)
	write("link_address_held_timestamp_seconds", "Time when this server took a link address, by cause.", since)
	write("link_address_moves_total", "Number of times this server took a link address since muster-link.service started.", moves)
	write("link_address_recent_failovers", "Number of times this server took a link address after a failure in the last ten minutes.", recent)
	write("link_address_conflict", "Whether a host that sends no beats is answering for a link address.", conflicts)
	write("link_elastic_ip_holder_known", "Whether this server knows a holder for an Elastic IP on the link.", known)
	write("link_service_addresses_unheld", "Number of Service addresses for which this server knows no holder.", one(unheld))
}

// writeProbes labels by kind of path. A label for the peer would create a series for each pair of servers.
func writeProbes(write func(name, help string, values series), p member.Probes) {
	probed, failing, since := series{}, series{}, series{}
	for _, r := range p.Results {
		if r.Skipped {
			continue
		}
		key := labels("path", string(r.Path))
		probed[key]++
		failing[key] += is(r.Failure != "")
		if first, found := since[key]; r.Failure != "" && !r.Since.IsZero() && (!found || r.Since.Unix() < first) {
			since[key] = r.Since.Unix()
		}
	}
	write("probe_state", "Current state of this server's probe pod.", series{labels("state", string(p.State)): 1})
	write("probe_targets", "Number of targets that this server probed recently, by kind of path.", probed)
	write("probe_targets_failing", "Number of targets for which this server's probes are failing, by kind of path.", failing)
	write("probe_failure_start_timestamp_seconds", "Time when the oldest current probe failure began, by kind of path.", since)
}
