// Package upkeep maintains a running cluster. Scheduler runs the tasks that take a server out of
// service, each in its turn: Kubernetes upgrades, CA renewal, etcd defragmentation and reboots.
// Beside it run certificate renewal, etcd snapshots, and the rotation of the Secrets encryption key.
package upkeep
