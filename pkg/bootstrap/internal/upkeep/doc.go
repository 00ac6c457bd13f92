// Package upkeep maintains a running cluster. Scheduler runs the tasks that take a server out of
// service, each in an upkeep turn: Kubernetes upgrades, CA renewal, etcd defragmentation and reboots.
// The package also renews certificates, saves etcd snapshots, and rotates the Secrets encryption key.
package upkeep
