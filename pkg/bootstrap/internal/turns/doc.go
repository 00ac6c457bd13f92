// Package turns decides when a server may be taken out of service. Every disruptive step passes the
// Gate, which checks the maintenance window, disk space and etcd's quorum, and asks a control plane
// for the turn. There, Service grants turns from one survey of all members and records them in a
// ConfigMap. The rules themselves (Decide, AgentTurn, Safety) are pure functions.
package turns
