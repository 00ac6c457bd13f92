// Package onlink controls muster-link.service, which holds the addresses with `via: link`. It
// writes the unit's plan, hands the addresses over before upkeep, keeps the Elastic IPs away from a
// control plane whose etcd has diverged, and copies the unit's status to the agent's.
package onlink
