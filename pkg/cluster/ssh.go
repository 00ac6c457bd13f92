package cluster

// SSH configures SSH access to the servers.
type SSH struct {
	// AuthorizedKeys are SSH public keys that can log in to each server, one authorized_keys line
	// each.
	AuthorizedKeys []string `yaml:"authorizedKeys,omitempty"`
}
