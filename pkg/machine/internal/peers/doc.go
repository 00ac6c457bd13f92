// Package peers finds the other servers and tracks which of them are reachable.
//
// It joins pkg/gossip to the discovery methods of spec.discovery, and converts their
// results to the types of pkg/bootstrap: Group implements bootstrap.Gossip. It also
// detects a second server that runs from a copy of this server's disk, and reports
// that server as a peer, so that the fence stops both from voting.
package peers
