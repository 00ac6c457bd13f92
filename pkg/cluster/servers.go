package cluster

import "time"

// Servers says how many servers there are, and which may become control planes.
type Servers struct {
	// Expect is N, the number of servers that get the founding user-data, workers
	// included: 1 to 1000. All of them vote. It is fixed once the cluster has formed.
	Expect int `yaml:"expect" required:"true" example:"5"`
	// ControlPlanes is K, how many of them become control planes: 1 or 3, rarely 5 or 7.
	// If more servers are eligible, those behind different top-of-rack switches are
	// preferred, where the platform names the switches (switch_short_id).
	ControlPlanes int      `yaml:"controlPlanes" required:"true" example:"3"`
	Eligible      Eligible `yaml:"eligible,omitempty"`
	// Workloads is where ordinary pods run and load balancers send traffic for Services: on
	// workers, the default, or on all servers. Use all where every server is a control plane.
	Workloads string `yaml:"workloads,omitempty" allowed:"workers all"`
	// Quorum is how many of the N servers must be visible and agree before anything is
	// created: safe = N - (N-1)/3, majority = N/2 + 1. With majority, one server that
	// loses its disk at the wrong moment can lead to two clusters.
	Quorum string `yaml:"quorum,omitempty" allowed:"safe majority"`
	// Electors are hardware IDs (32 hex digits). If given, only these servers vote, and N
	// is their number: a server that got the user-data by mistake then has no vote.
	Electors []string `yaml:"electors,omitempty"`
	Replace  Replace  `yaml:"replace,omitempty"`
	Enrol    Enrol    `yaml:"enrol,omitempty"`
}

// Replace says how a reinstalled server gets its former place back: the same hardware,
// with the same name and address.
type Replace struct {
	// By is who decides. auto, the default: the control planes, once the previous instance
	// has not been visible for the time in after, and all other members of etcd are
	// healthy. operator: only whoever runs `bootstrap replace`.
	By string `yaml:"by,omitempty" allowed:"auto operator"`
	// After is that time, 1m to 24h, by default 10m. Make it longer than your servers take
	// to reboot: it protects against a wrong hardware ID, when two servers share one or
	// somebody with the user-data claims it. Gossip needs a minute to be sure that a
	// server is gone.
	After time.Duration `yaml:"after,omitempty"`
}

// Who replaces a server that was installed anew.
const (
	ReplaceAuto     = "auto"
	ReplaceOperator = "operator"
)

// Join turns the user-data into that of a server that joins a formed cluster: it never
// votes, and does not count as expected. `userdata render --join --ca HASH` adds it.
type Join struct {
	// CA is the hash of the cluster CA's public key, as kubeadm pins it: the server
	// accepts no other cluster. `bootstrap status -o json` shows it as caHash.
	CA string `yaml:"ca" required:"true" example:"sha256:e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855"`
	// Invitation lets the server through a closed door. `userdata render --join --for 48h
	// --servers 5` signs and adds it.
	Invitation Secret `yaml:"invitation,omitempty"`
}

// Eligible selects the servers that may become control planes. At most one field is
// set; by default all servers may.
type Eligible struct {
	// Tag is a metadata tag, either the whole tag or the KEY of KEY=control-plane.
	Tag string `yaml:"tag,omitempty"`
	// Hostname is a pattern for node names, such as cp-* (path.Match of Go), in upper or
	// lower case. It matches the whole name, or the name without its domain.
	Hostname string `yaml:"hostname,omitempty"`
	// List is a list of node names, in upper or lower case. cp1 also matches
	// cp1.example.net, and the other way round, unless that is ambiguous in the list.
	List []string `yaml:"list,omitempty"`
	// All makes every server eligible; so does an empty eligible.
	All bool `yaml:"all,omitempty"`
	// None makes this server ineligible. It is used only in user-data for a single server:
	// `userdata render --role worker` writes it.
	None bool `yaml:"none,omitempty"`
}

// Quorum rules.
const (
	QuorumSafe     = "safe"     // N - (N-1)/3
	QuorumMajority = "majority" // N/2 + 1
)
