package cluster

import "encoding/base64"

// Enrol says who may join once the cluster has formed (docs/joining.md).
type Enrol struct {
	// By is secret, the default: whoever has the user-data and reaches the private network.
	// With known a server needs one of these: known hardware, an invitation, an approval, or,
	// in the first 24 hours, a founding place that is still free.
	By string `yaml:"by,omitempty" allowed:"secret known"`
	// Hardware lists servers that may join without a person. An endorsement key, as `bootstrap
	// tpm` prints it, must be proved by its TPM. A hardware ID (32 hex digits) proves nothing:
	// it admits the first server that claims it, as a worker.
	Hardware []string `yaml:"hardware,omitempty" example:"[4c4c454400513610804cb4c04f4a3132]"`
	// Inviters are the public keys of those who may sign invitations. `userdata inviter`
	// prints one.
	Inviters []string `yaml:"inviters,omitempty" example:"[11qYAYKxCrfVS/7TyWQHOg7hcvPapiMlrwIaaPcHURo=]"`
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
			v.errorf(index(at+".hardware", i), "on the server, run `bootstrap tpm` for the key, or see hw in `bootstrap status -o json` for the ID",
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
		v.warnf(at+".hardware", "add by: known", "has no effect while the join policy is open: anyone with the user-data can join")
	}
}
