package member

import "time"

// DrainStatus describes a blocked drain of a server's node. It is zero when no drain is blocked.
type DrainStatus struct {
	Task    Task      `json:"task,omitempty"`   // that needs the drain
	Since   time.Time `json:"since,omitzero"`   // of the last progress, by the server's clock
	Reason  string    `json:"reason,omitempty"` // the remaining pods, and what blocks each
	RetryAt time.Time `json:"retryAt,omitzero"` // the next attempt, after a timeout
}
