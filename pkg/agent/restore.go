package agent

// RestoreOrder is what an operator asks of bootstrap restore and bootstrap recover.
type RestoreOrder struct {
	// From is FromSurvivor, the name of a snapshot, or a path that the agent can read. Empty: the
	// data on this server, or else the newest snapshot.
	From string   `json:"from,omitempty"`
	Dead []string `json:"dead,omitempty"` // names of servers whose power was taken
	// Key is the content of the operator's file of age keys, a secret.
	Key []byte `json:"key,omitempty"`
	// Forced goes on without a majority of the founding servers.
	Forced bool `json:"forced,omitempty"`
	Cancel bool `json:"cancel,omitempty"`
}

// FromSurvivor is the data of this server's own etcd.
const FromSurvivor = "survivor"
