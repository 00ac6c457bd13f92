// Package apply serves bootstrap apply. It compares a cluster file with the cluster's spec, refuses
// changes that a running cluster cannot accept, describes the effects of the others (upgrades, drains,
// scale-downs), and stores the result as the next revision. Package rollout then distributes it.
package apply
