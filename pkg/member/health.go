package member

import "net/netip"

// Health is what a server finds when it is asked. Agents of earlier releases tell none.
type Health struct {
	Etcd      *EtcdStatus `json:"etcd,omitempty"`      // on a node that has one
	Directory bool        `json:"directory,omitempty"` // it answered here when it was last asked
	FullDisk  string      `json:"fullDisk,omitempty"`  // a path whose file system has no space left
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
}

// EtcdVoter is a member of etcd that is no learner.
type EtcdVoter struct {
	Name    string     `json:"name"`
	Address netip.Addr `json:"address"`
}
