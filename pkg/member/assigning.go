package member

import "time"

// AssigningStatus says how a control plane gives addresses to Services.
type AssigningStatus struct {
	Waiting int       `json:"waiting"`           // Services without the address that they should have
	Problem string    `json:"problem,omitempty"` // why none is assigned, a sentence
	Since   time.Time `json:"since,omitzero"`    // of the problem
	Failing bool      `json:"failing,omitempty"` // read it with IsFailing
}
