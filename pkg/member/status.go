package member

import (
	"net/netip"
	"time"
)

// Status is what one server says of itself.
type Status struct {
	Member
	Since   time.Time `json:"since,omitzero"`    // when this phase began, server's clock
	Time    time.Time `json:"time,omitzero"`     // the server's clock when it answered
	Waiting string    `json:"waiting,omitempty"` // what it waits for, why, and what the operator may do
	Problem string    `json:"problem,omitempty"` // the last error, a sentence
	// Reported are the states that the agent has set. Read them with States: older agents set none.
	Reported States `json:"states,omitzero"`
	// Preparation is how far this server's own preparation is.
	Preparation Preparation `json:"preparation,omitzero"`
	// NodeCA is the CA of the Kubernetes node on this server, if there is one.
	NodeCA string `json:"nodeCA,omitempty"`
	// Cordoned says that the node takes no new pods, by somebody's order. muster takes
	// back its own only.
	Cordoned bool `json:"cordoned,omitempty"`
	// Decree is what this server knows to be decided.
	Decree Decree `json:"decree"`
	// Network is what this server has on lo and what its speaker says, for people.
	Network NetworkStatus `json:"network"`
	// Spec is which revision of the cluster's spec this server runs by.
	Spec SpecStatus `json:"spec,omitzero"`
	// Spared is how far this server is on its way out, where the spec asks for fewer
	// control planes than there are; a sentence.
	Spared string `json:"spared,omitempty"`
	// Drain is set while a drain of this server's node is blocked, or waits to be retried.
	Drain DrainStatus `json:"drain,omitzero"`
	// Addons are those of this server's cluster file; on control planes only.
	Addons []AddonStatus `json:"addons,omitempty"`
	// Agent is the program that tells this.
	Agent AgentStatus `json:"agent,omitzero"`
	// Certificates are Kubernetes' own on this server.
	Certificates CertificateStatus `json:"certificates,omitzero"`
	// MetadataAddresses are the server's addresses in its platform metadata. They are set only with
	// serverTLSBootstrap, for the control planes that approve its serving certificate.
	MetadataAddresses []netip.Addr `json:"metadataAddresses,omitempty"`
	// NodeAddresses is set only if a pool has `via: nodes`.
	NodeAddresses *NodeAddresses `json:"nodeAddresses,omitempty"`
	// Assigning is there on control planes with network.bgp.services: builtin.
	Assigning *AssigningStatus `json:"assigning,omitempty"`
	// Upkeep is which Kubernetes it runs, and what it has to do in its turn.
	Upkeep UpkeepStatus `json:"upkeep,omitzero"`
	// Runtime lists the versions of its container runtime and pod network.
	Runtime []Component `json:"runtime,omitempty"`
	// Snapshots are those of etcd that it keeps.
	Snapshots SnapshotStatus `json:"snapshots,omitzero"`
	// Etcd is how far its etcd is on the way back after a loss of its data; a sentence.
	Etcd string `json:"etcd,omitempty"`
	// Restore is what it does or waits for because of a restore of etcd; a sentence.
	Restore string  `json:"restore,omitempty"`
	Health  *Health `json:"health,omitempty"`
	// Door is who may join, and which keys this server has.
	Door *DoorStatus `json:"door,omitempty"`
	// SilentSince is for a server that does not answer, by the clock of the one that asked, and
	// not before that one's agent started.
	SilentSince time.Time `json:"silentSince,omitzero"`
	// AgentStopped says of such a server that it is on: its kernel refuses the connection.
	AgentStopped bool `json:"agentStopped,omitempty"`
	// AgentSlow is set if such a server's kernel accepts the connection, but its agent does not respond.
	AgentSlow bool `json:"agentSlow,omitempty"`
}

// CertificateStatus says when the first of a server's certificates ends.
type CertificateStatus struct {
	End      time.Time `json:"end,omitzero"`
	File     string    `json:"file,omitempty"`     // that has it
	Detail   string    `json:"detail,omitempty"`   // why one that is due is not renewed yet, a sentence
	CAEnd    time.Time `json:"caEnd,omitzero"`     // of the first CA
	Renewing bool      `json:"renewing,omitempty"` // what reads them restarts now
}

// AgentStatus is the agent's own program, and its exchange for the pinned one.
type AgentStatus struct {
	SHA256 string `json:"sha256"`           // of the program that runs
	Pinned string `json:"pinned,omitempty"` // what is to run, when that is another one
	State  string `json:"state,omitempty"`
	Detail string `json:"detail,omitempty"` // why it is not exchanged yet, a sentence
	// Deferred says that it waits for a reason of its own, so later servers go first.
	Deferred bool `json:"deferred,omitempty"`
}

// States of an exchange. Without one there is none to be made.
const (
	AgentWaits    = "waits"    // for its turn
	AgentNext     = "next"     // it begins in a moment
	AgentFetches  = "fetches"  // the new program
	AgentTrial    = "trial"    // the new one runs and has to be ready in time
	AgentReturned = "returned" // the new one did not do; the former one runs
	AgentHeld     = "held"     // it did not do on another server
)

// Preparation is how far host preparation is.
type Preparation struct {
	Step      string   `json:"step,omitempty"` // what it does now; empty when it is done
	Artefacts Fetching `json:"artefacts,omitzero"`
}

// StepInstalling is the prefix of Preparation.Step while the package manager is running.
const StepInstalling = "installing "

// Fetching is how far the artefacts of the lock file are. Bytes and Size are of
// those that were missing when it began.
type Fetching struct {
	Done  int   `json:"done"`
	Items int   `json:"items"`
	Bytes int64 `json:"bytes"`
	Size  int64 `json:"size"`
	// Faults are places that failed, each with its last reason. They stay when
	// another place had everything.
	Faults []string `json:"faults,omitempty"`
	// Downloads are the unfinished artifacts that have a source.
	Downloads []Download `json:"downloads,omitempty"`
}

// Download says where an artifact is coming from.
type Download struct {
	Name    string `json:"name"`
	From    string `json:"from"`              // a mirror, or "server ADDRESS"
	Waiting bool   `json:"waiting,omitempty"` // that server is not sending it yet
}

// AddonStatus is one add-on and how far it is.
type AddonStatus struct {
	Name   string `json:"name"`
	State  string `json:"state"`            // applied or pending
	Detail string `json:"detail,omitempty"` // what it waits for
}

// States of an add-on.
const (
	AddonApplied = "applied" // all it waits for is so
	AddonPending = "pending"
)

// Decree is the fence as a person sees it.
type Decree struct {
	State      string `json:"state"` // forming | leader | go | sealed
	Epoch      uint64 `json:"epoch"`
	Leader     string `json:"leader,omitempty"` // inst
	LeaderName string `json:"leaderName,omitempty"`
	CAHash     string `json:"caHash,omitempty"` // sha256:… of the cluster CA's public key
	Votes      int    `json:"votes"`            // distinct hardware visible that may vote
	Quorum     int    `json:"quorum"`
	Expect     int    `json:"expect"`
}

// NetworkStatus says what is announced from here, and who is let in.
type NetworkStatus struct {
	ElasticIPs []netip.Prefix `json:"elasticIPs,omitempty"` // on lo now, or held on the link
	Peers      []PeerStatus   `json:"peers,omitempty"`
	Firewall   FirewallStatus `json:"firewall,omitzero"`
	// Services is there with network.bgp.services: builtin, on servers that have routers.
	Services *ServicesStatus `json:"services,omitempty"`
	// Supports lists the values of `via`, other than bgp, that the agent supports.
	Supports []string `json:"supports,omitempty"`
	// OldSpeaker says that the BGP speaker is older than the agent: it starts anew when it
	// is this server's turn, and announces no new Services until then.
	OldSpeaker bool `json:"oldSpeaker,omitempty"`
	// Link is set on servers that can hold addresses with `via: link`.
	Link *LinkStatus `json:"link,omitempty"`
	// Withdrawals is set once the BGP speaker has withdrawn an Elastic IP.
	Withdrawals *Withdrawals `json:"withdrawals,omitempty"`
}

// ServicesStatus is what a server knows of the addresses of Services.
type ServicesStatus struct {
	InUse     int `json:"inUse"`               // of the addresses in the pools
	Addresses int `json:"addresses,omitempty"` // in the pools; 0 for countless ones
	Announced int `json:"announced"`           // by this server
	// Excluded says why it announces none, "" when it does.
	Excluded string `json:"excluded,omitempty"`
	// LostSince is when this server lost the Kubernetes API, and Lost the reason: it goes
	// on with what it knew then.
	LostSince time.Time `json:"lostSince,omitzero"`
	Lost      string    `json:"lost,omitempty"`
}

// FirewallStatus says how the table of the packet filter stands.
type FirewallStatus struct {
	State  string `json:"state"`            // on, off or failed
	Reason string `json:"reason,omitempty"` // why it is off or failed, a sentence
}

// States of the firewall.
const (
	FirewallOn     = "on"
	FirewallOff    = "off"
	FirewallFailed = "failed" // it shall be on or off, and is not as it shall be
)

// PeerStatus is one BGP session.
type PeerStatus struct {
	Address netip.Addr `json:"address"`
	State   string     `json:"state"`             // established, active, …
	Since   time.Time  `json:"since,omitzero"`    // it is up, or down, by that server's clock
	Reason  string     `json:"reason,omitempty"`  // why it is down, a sentence
	Pending bool       `json:"pending,omitempty"` // read it with IsPending
}
