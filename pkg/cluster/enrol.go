package cluster

import "encoding/base64"

// Enrol configures the join policy, which controls who can join after the cluster has formed
// (see docs/joining.md).
type Enrol struct {
	// By selects the join policy. If set to `secret` (open), any server that has the user-data and
	// access to the private network can join. If set to `known` (closed), a server must be listed
	// in `hardware`, have an invitation or be approved. During the first 24 hours, a server can also
	// join in place of a missing founding server. Default: secret.
	By string `yaml:"by,omitempty" allowed:"secret known"`
	// Hardware lists servers that can join without operator approval. Each entry is the hash of a
	// TPM endorsement key, as printed by `bootstrap tpm`, or a hardware ID (32 hex digits). For an
	// endorsement key, the server's TPM must prove that it holds the key. A hardware ID cannot be
	// verified: the first server that presents the ID is admitted, as a worker.
	Hardware []string `yaml:"hardware,omitempty" example:"[9c1f0b7e52d4a8836e07c5b1d2f94a60]"`
	// Inviters are the public keys that are allowed to sign invitations. Print a key with
	// `userdata inviter`.
	Inviters []string `yaml:"inviters,omitempty" example:"[XhwvM84R6wFgWn8U2RQfwKwGoPTDC/JQQ6H6rx0419U=]"`
}

// Who may join.
const (
	EnrolSecret = "secret"
	EnrolKnown  = "known"
)

func (v *validator) enrol() {
	const at = "spec.servers.enrol"
	e := v.Spec.Servers.Enrol
	for i, h := range e.Hardware {
		if !isHex(h, 32) && !IsCAHash(h) {
			v.errorf(index(at+".hardware", i), use(or(nearHex(h, 32), nearKeyHash(h)), "on the server, run `bootstrap tpm` for the key, or see the hw field in `bootstrap status -o json` for the ID"),
				"%q is neither an endorsement key (sha256: and 64 hex digits) nor a hardware ID (32 hex digits)", abbreviate(h))
		}
	}
	v.distinct(at+".hardware", e.Hardware)
	for i, key := range e.Inviters {
		if b, err := base64.StdEncoding.Strict().DecodeString(key); err != nil || len(b) != 32 { // not shown: it may be a secret
			v.errorf(index(at+".inviters", i), "print the key with `userdata inviter`", "is not a valid public key: must be 32 bytes in base64")
		}
	}
	if e.By != EnrolKnown && len(e.Hardware) > 0 && v.fine(at+".by") {
		v.warnf(at+".hardware", "set spec.servers.enrol.by: known", "has no effect while the join policy is open: anyone with the user-data can join")
	}
}
