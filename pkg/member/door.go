package member

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"net/netip"
	"regexp"
	"slices"
	"time"
)

// Entry is the way by which a server got in while the door was closed.
type Entry string

// Ways in.
const (
	ByApproval   Entry = "approval"
	ByHardware   Entry = "hardware"
	ByFounding   Entry = "founding"
	ByInvitation Entry = "invitation"
)

// Admission lets one key have a certificate and a row in the directory.
type Admission struct {
	Fingerprint string `json:"fingerprint"`
	By          Entry  `json:"by"`
	// Inst is empty in an approval that no server has used yet.
	Inst string `json:"inst,omitempty"`
	HW   string `json:"hw,omitempty"`
	// Of is what it uses up: an invitation, or an entry of the list of hardware.
	Of string `json:"of,omitempty"`
	// Name is the only one that it may claim, where it takes a member's place.
	Name   string `json:"name,omitempty"`
	Worker bool   `json:"worker,omitempty"` // it may not become a control plane
	// Until is when it expires, unless the server is a member by then. Zero: not by time.
	Until time.Time `json:"until,omitzero"`
	// Inviter is the public key that signed its invitation. Release 6396cf5 did not record it.
	Inviter string `json:"inviter,omitempty"`
}

// Fingerprint is what a person reads off one console and types on another: 80 bits that
// stand for the hash of a key.
func Fingerprint(key string) string {
	sum := sha256.Sum256([]byte("muster fingerprint " + key))
	h := hex.EncodeToString(sum[:10])
	return h[:4] + "-" + h[4:8] + "-" + h[8:12] + "-" + h[12:16] + "-" + h[16:]
}

var fingerprint = regexp.MustCompile(`^[0-9a-f]{4}(-[0-9a-f]{4}){4}$`)

// IsFingerprint says whether a word has the form of one.
func IsFingerprint(word string) bool { return fingerprint.MatchString(word) }

// DoorStatus is who may join, as one server knows it. Agents of earlier releases tell none.
type DoorStatus struct {
	Keys KeyState `json:"keys"`
	// The rest is told by control planes.
	By      string `json:"by,omitempty"`      // secret or known
	Waiting string `json:"waiting,omitempty"` // what a change of keys waits for, a sentence
	// FoundingUntil is until when founding servers that have not come yet need no approval.
	FoundingUntil time.Time `json:"foundingUntil,omitzero"`
	Knocks        []Knock   `json:"knocks,omitempty"`
	// Admissions are still valid, and their servers are not members yet.
	Admissions []Admission `json:"admissions,omitempty"`
}

// Knock is a server that waits for approval. All but its address is its own word.
type Knock struct {
	Name        string     `json:"name,omitempty"` // agents of earlier releases tell none
	HW          string     `json:"hw"`
	Address     netip.Addr `json:"address"`
	Fingerprint string     `json:"fingerprint"`
	Since       time.Time  `json:"since"`
	Why         string     `json:"why"` // it is not admitted, a sentence
}

// KeyState says which keys members use with each other. The zero value is how a cluster begins.
type KeyState struct {
	CA     int    `json:"ca,omitempty"`     // how often the agent CA was replaced
	Serial uint64 `json:"serial,omitempty"` // counts changes
	// Closed says that gossip has the member key, or moves to it.
	Closed bool `json:"closed,omitempty"`
	// Revision is that of the spec when the door was last closed or opened.
	Revision uint64  `json:"revision,omitempty"`
	Rotates  bool    `json:"rotates,omitempty"` // it is the agent CA that changes, not the door
	Step     KeyStep `json:"step,omitempty"`
}

// KeyStep is how far a change of keys is.
type KeyStep string

// Steps, in order.
const (
	KeysAccept  KeyStep = "accept" // the old key is used, the new one accepted
	KeysUse     KeyStep = "use"    // the other way round
	KeysSettled KeyStep = ""       // the old one is forgotten
)

// Compare orders states by time.
func (k KeyState) Compare(other KeyState) int {
	steps := []KeyStep{KeysAccept, KeysUse, KeysSettled}
	return cmp.Or(cmp.Compare(k.CA, other.CA), cmp.Compare(k.Serial, other.Serial), slices.Index(steps, k.Step)-slices.Index(steps, other.Step))
}

// Shut says that the secret opens gossip no more.
func (k KeyState) Shut() bool { return k.Closed && (k.Rotates || k.Step == KeysSettled) }
