package member

import (
	"cmp"
	"net/netip"
	"slices"
	"strings"
	"time"
)

// Health is what a server finds when it is asked. Agents of earlier releases tell none.
type Health struct {
	Etcd      *EtcdStatus `json:"etcd,omitempty"`      // on a node that has one
	Directory bool        `json:"directory,omitempty"` // it answered here when it was last asked
	FullDisk  string      `json:"fullDisk,omitempty"`  // a path whose file system has no space left
	// The rest is told when a person asks.
	Failed    []Check      `json:"failed,omitempty"`
	Addresses []netip.Addr `json:"addresses,omitempty"` // on its links
	Probes    *Probes      `json:"probes,omitempty"`
}

// Check is one look at a server.
type Check struct {
	Name   string    `json:"name"`
	State  string    `json:"state"`
	Text   string    `json:"text"`             // what was found
	Remedy string    `json:"remedy,omitempty"` // what follows from it and what to do, in sentences
	Since  time.Time `json:"since,omitzero"`   // when the agent first saw it fail
	// Code and Runbook are set unless the check passed: see WithCode.
	Code    Code   `json:"code,omitempty"`
	Runbook string `json:"runbook,omitempty"`
	// Skipped is set, with the state ok, if the check does not apply to this server.
	Skipped bool `json:"skipped,omitempty"`
}

// States of a check.
const (
	CheckOK   = "ok"
	CheckWarn = "warn"
	CheckFail = "fail"
)

// Mark is where a server began to do something else: a phase, a task of upkeep, or one of those below.
type Mark struct {
	At    time.Time `json:"at"`
	Doing string    `json:"doing"`
}

// What a server does beside phases and tasks.
const (
	DoingTurn    = "turn"        // it waits for its turn
	DoingAgent   = "new-agent"   // it tries one
	DoingRestore = "restore"     // of etcd
	DoingRejoin  = "etcd-rejoin" // its member has lost its data
)

// Doing is what a server with this status does.
func (s Status) Doing() string {
	switch u := s.Upkeep; {
	case s.States().Restoring:
		return DoingRestore
	case s.States().EtcdRejoining:
		return DoingRejoin
	case u.State == UpkeepRunning:
		return string(u.Task)
	case s.Phase != Ready:
		return string(s.Phase)
	case s.Agent.State == AgentTrial:
		return DoingAgent
	case u.State == UpkeepFetching || s.Agent.State == AgentFetches:
		return UpkeepFetching
	case u.State == UpkeepWaiting || u.State == UpkeepNext || s.Agent.State == AgentWaits || s.Agent.State == AgentNext:
		return DoingTurn
	}
	return string(Ready)
}

// Condition is the phase for people: not the last word of a server that no longer answers, and not
// "ready" while a part of it fails.
func (s Status) Condition() string {
	fails := func(c Check) bool { return c.State == CheckFail }
	switch {
	case !s.SilentSince.IsZero():
		return "silent"
	case s.Phase == Ready && s.Health != nil && (s.Health.FullDisk != "" || slices.ContainsFunc(s.Health.Failed, fails)):
		return "faulty"
	}
	return cmp.Or(string(s.Phase), "?")
}

// History is what one server did, by the clock of the one that asked.
type History struct {
	Name  string `json:"name"`
	Role  Role   `json:"role"`
	Marks []Mark `json:"marks"`
}

// EtcdStatus is what a member of etcd says of itself. One that starts without a majority says
// nothing, though it runs.
type EtcdStatus struct {
	Down     bool        `json:"down,omitempty"`    // nothing listens at its port
	Cluster  string      `json:"cluster,omitempty"` // id
	Leader   bool        `json:"leader,omitempty"`  // it knows one
	Full     bool        `json:"full,omitempty"`    // the alarm NOSPACE
	Revision int64       `json:"revision,omitempty"`
	Index    uint64      `json:"index,omitempty"` // of the last entry of raft that it applied
	Voters   []EtcdVoter `json:"voters,omitempty"`
	// In bytes: the database file, the part of it that holds data, and the limit for the file.
	Size      int64 `json:"size,omitempty"`
	SizeInUse int64 `json:"sizeInUse,omitempty"`
	Quota     int64 `json:"quota,omitempty"`
}

// EtcdVoter is a member of etcd that is no learner.
type EtcdVoter struct {
	Name    string     `json:"name"`
	Address netip.Addr `json:"address"`
}

// CompareNames puts w9 before w10.
func CompareNames(a, b string) int {
	const digits = "0123456789"
	return cmp.Or(cmp.Compare(strings.TrimRight(a, digits), strings.TrimRight(b, digits)), len(a)-len(b), cmp.Compare(a, b))
}
