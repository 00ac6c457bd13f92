package plan

import "github.com/mustermetal/muster/pkg/member"

// Trial is a server's latest attempt to adopt a spec revision that changes its host settings.
type Trial struct {
	// Spec has no text once the revision has passed.
	Spec member.Spec `json:"spec"`
	// Armed makes the next start of the agent, and only that one, use the revision's host settings.
	// A rollback is therefore just another start, and needs no peer, disk space or power.
	Armed    bool `json:"armed,omitempty"`
	Attempts int  `json:"attempts,omitempty"`
	// Exempt lists the checks that failed before the trial.
	Exempt []string `json:"exempt,omitempty"`
	// Failure is the reason for the rollback.
	Failure string `json:"failure,omitempty"`
}

// Passed reports whether the server has adopted the revision.
func (t Trial) Passed() bool { return t.Spec.Revision > 0 && t.Spec.Text == "" }
