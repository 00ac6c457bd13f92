// Package turns decides when a server may be taken out of service. Every disruptive step passes the Gate,
// which checks the maintenance window, disk space and etcd quorum, and requests the turn from a control
// plane. There, Service grants turns from one survey of all members and records them in a ConfigMap. The
// rules themselves (Decide and Safety) are pure functions.
package turns
