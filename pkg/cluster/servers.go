package cluster

import "time"

// Servers specifies the number of servers and which of them can become control planes.
type Servers struct {
	// Expect is the number of servers (N) that receive the founding user-data, including workers,
	// from 1 to 1000. All of them vote, unless electors is set. Cannot be changed after the
	// cluster has formed.
	Expect int `yaml:"expect" required:"true" example:"5"`
	// ControlPlanes is the number of servers that become control planes: usually 1 or 3,
	// rarely 5 or 7. If more servers are eligible and the platform reports top-of-rack switches
	// (switch_short_id), servers on different switches are preferred.
	ControlPlanes int      `yaml:"controlPlanes" required:"true" example:"3"`
	Eligible      Eligible `yaml:"eligible,omitempty"`
	// Workloads selects the nodes that run workloads and receive load balancer traffic for
	// Services: only workers, or all servers. Use `all` if every server is a control plane.
	// Default: workers.
	Workloads string `yaml:"workloads,omitempty" allowed:"workers all"`
	// Quorum determines how many of the N servers must be reachable and agree before the cluster is
	// created: N - (N-1)/3 for `safe`, or N/2 + 1 for `majority`. With `majority`, a single server
	// losing its disk during cluster formation can result in two separate clusters.
	Quorum string `yaml:"quorum,omitempty" allowed:"safe majority"`
	// Electors lists the hardware IDs (32 hex digits) of the voting servers. If set, only these
	// servers vote and N is the length of the list, so a server that received the user-data by
	// mistake cannot vote.
	Electors []string `yaml:"electors,omitempty"`
	Replace  Replace  `yaml:"replace,omitempty"`
	Enrol    Enrol    `yaml:"enrol,omitempty"`
}

// Replace configures how a reinstalled server with the same hardware, name and address
// replaces its previous instance.
type Replace struct {
	// By determines who approves the replacement. If set to `auto`, the control planes approve it
	// once the previous instance has been unreachable for the duration in `after` and all other
	// etcd members are healthy. If set to `operator`, an operator must run `bootstrap replace`.
	// Default: auto.
	By string `yaml:"by,omitempty" allowed:"auto operator"`
	// After is how long the previous instance must be unreachable, from 1m to 24h. Set it longer
	// than your servers take to reboot. The delay prevents a running server from being replaced if
	// another server has the same hardware ID, or if someone with the user-data spoofs that ID. Gossip
	// needs one minute to confirm that a server is down. Default: 10m.
	After time.Duration `yaml:"after,omitempty"`
}

// Who replaces a server that was installed anew.
const (
	ReplaceAuto     = "auto"
	ReplaceOperator = "operator"
)

// Join configures servers to join an existing cluster. A joining server never votes and does not
// count towards servers.expect. Added by `userdata render --join --ca HASH`.
type Join struct {
	// CA is the hash of the cluster CA's public key, in kubeadm's format. The server only joins a
	// cluster with this CA. `bootstrap status -o json` shows it as caHash.
	CA string `yaml:"ca" required:"true" example:"sha256:e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855"`
	// Invitation allows the server to join when the join policy is closed. Signed and added by
	// `userdata render --join --for 48h --servers 5`.
	Invitation Secret `yaml:"invitation,omitempty"`
}

// Eligible selects the servers that can become control planes. At most one field can be set.
// By default, all servers are eligible.
type Eligible struct {
	// Tag selects servers that have this metadata tag, either as the complete tag or as the KEY in
	// KEY=control-plane.
	Tag string `yaml:"tag,omitempty"`
	// Hostname is a case-insensitive glob pattern for node names, such as cp-* (Go path.Match
	// syntax). It is matched against the name with and without its domain.
	Hostname string `yaml:"hostname,omitempty"`
	// List is a case-insensitive list of node names. cp1 also matches cp1.example.net, and vice
	// versa, unless the match is ambiguous.
	List []string `yaml:"list,omitempty"`
	// All makes every server eligible. Equivalent to leaving `eligible` empty.
	All bool `yaml:"all,omitempty"`
	// None prevents the server from becoming a control plane. Only valid in user-data for a single server. Set by
	// `userdata render --role worker`.
	None bool `yaml:"none,omitempty"`
}

// Quorum rules.
const (
	QuorumSafe     = "safe"     // N - (N-1)/3
	QuorumMajority = "majority" // N/2 + 1
)
