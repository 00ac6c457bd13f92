// Package member defines the records of the cluster's servers: the rows of the
// directory, their copies in Kubernetes, and the status that each server reports.
//
// Floor 0, for muster's own programs, except for what pkg/userdata uses of it.
package member

import (
	"crypto/sha256"
	"encoding/hex"
	"net/netip"

	"github.com/mustermetal/muster/pkg/name"
)

// Role is what a server is in the cluster.
type Role string

// Roles. A server without a row in the directory has none yet.
const (
	NoRole       Role = ""
	ControlPlane Role = "control-plane"
	Worker       Role = "worker"
)

// Phase is how far a server is, in the order of the boot.
type Phase string

// Phases.
const (
	Identity     Phase = "identity"     // settling hardware identity, instance and keys
	Metadata     Phase = "metadata"     // reading the platform's metadata
	RollCall     Phase = "roll-call"    // gossip: seeing enough servers
	Deciding     Phase = "deciding"     // votes for LEADER and GO
	Enrolling    Phase = "enrolling"    // getting a certificate of the agent CA and a role
	Preparing    Phase = "preparing"    // host preparation is what is still missing
	Initialising Phase = "initialising" // kubeadm init
	Waiting      Phase = "waiting"      // for the first control plane, or for the turn to join
	Joining      Phase = "joining"      // kubeadm join
	Ready        Phase = "ready"
	Leaving      Phase = "leaving" // an operator ordered it to leave; it goes on by itself
	Left         Phase = "left"    // it is no member any more, and stays out until bootstrap reset
	Stopped      Phase = "stopped" // configuration error: a restart cannot help
)

// Member is one row of the directory.
type Member struct {
	Inst    string     `json:"inst"` // instance: 32 hex digits
	HW      string     `json:"hw"`   // hardware identity: 32 hex digits
	Name    string     `json:"name"` // Kubernetes node name
	Address netip.Addr `json:"address"`
	Role    Role       `json:"role"`
	Phase   Phase      `json:"phase"`
	Detail  string     `json:"detail,omitempty"` // what the server last said of this phase, a sentence
	Epoch   uint64     `json:"epoch"`            // of the decree under which the row was made
}

// HasAgent is false for a worker that somebody joined by hand.
func (m Member) HasAgent() bool { return m.HW != UnknownHW || m.Role != Worker }

// Revoked is a member that was removed: its certificate counts no more. The
// fields are those of its former row.
type Revoked struct {
	Inst    string     `json:"inst"`
	HW      string     `json:"hw"`
	Name    string     `json:"name"`
	Address netip.Addr `json:"address"`
	// First is set when it held GO; its place among the control planes is not kept
	// any longer.
	First bool   `json:"first"`
	Epoch uint64 `json:"epoch"`
}

// Removal is what the removal of a member did, or would do.
type Removal struct {
	Member Revoked `json:"member"`
	Role   Role    `json:"role,omitempty"` // empty when its row is gone already
	// Node is the role of its node in the directory's database: voter, stand-by or
	// spare; empty when it has none. Voters counts the voters without it.
	Node   string `json:"node,omitempty"`
	Voters int    `json:"voters"`
}

// Claim asks the directory for a row, and with it for a role.
type Claim struct {
	Inst     string     `json:"inst"` // 32 hex digits
	HW       string     `json:"hw"`   // 32 hex digits
	Name     string     `json:"name"` // Kubernetes node name, unique
	Address  netip.Addr `json:"address"`
	Eligible bool       `json:"eligible"` // may become a control plane
	// First is the holder of GO: it is a control plane and has the first place,
	// which no other can take even when it asks earlier.
	First bool `json:"first"`
	// ControlPlanes is K of the cluster file; the spec's counts as soon as it is here.
	ControlPlanes int `json:"controlPlanes"`
	// Expect is N of the cluster file: with rows of so many servers, one of other
	// hardware needs an approval. 0 is no limit, for servers that join a formed
	// cluster.
	Expect int `json:"expect"`
}

// Record is what a lost directory is made again from: a member, or one that was
// removed, as Kubernetes keeps it for that day. It says nothing of phases, which the members tell anew.
type Record struct {
	Inst    string     `json:"inst"`
	HW      string     `json:"hw"`
	Name    string     `json:"name"`
	Address netip.Addr `json:"address"`
	Role    Role       `json:"role"`
	First   bool       `json:"first,omitempty"`   // has the place that is kept for the holder of GO
	Key     string     `json:"key,omitempty"`     // sha256:… of the key that the instance enrolled with
	Removed bool       `json:"removed,omitempty"` // it was removed for ever; no role then
	Phase   Phase      `json:"phase,omitempty"`   // empty: the row is as after a claim
	// Extra is none of the servers that the cluster file expects: it was approved, or
	// has joining user-data.
	Extra bool `json:"extra,omitempty"`
	// Invitation is the one that it used, TPM the hash of its endorsement key.
	Invitation string `json:"invitation,omitempty"`
	TPM        string `json:"tpm,omitempty"`
}

// NameOf is what a member is called that was registered under a text: that, or, where
// no node can have such a name, its instance. Releases before this rule let a server call
// itself anything, and its row must neither stand for others nor hide them.
func NameOf(inst, text string) string {
	if name.CheckNode(text) != nil {
		return inst
	}
	return text
}

// UnknownHW is the hardware of a record whose instance nobody knows. No server has it.
const UnknownHW = "00000000000000000000000000000000"

// UnknownInst is the instance of a node that is in the cluster while no record
// says which one it is: it keeps the name and the place, and no certificate is
// ever made for it.
func UnknownInst(name string) string {
	sum := sha256.Sum256([]byte("muster node " + name))
	return hex.EncodeToString(sum[:16])
}
