// Package rollout brings a new revision of the cluster's spec to every server. Control planes serve
// it, without secrets for workers; each server stores it and restarts its agent, or leaves it to
// package upkeep if it changes host settings. When the spec pins
// another agent, AgentUpgrader installs it, one server at a time. A server that is about to join first
// catches up with the cluster's spec, agent and Kubernetes version.
package rollout
