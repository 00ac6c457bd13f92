// Package apply serves bootstrap apply. It compares a cluster file with the cluster's spec, refuses
// changes that a running cluster cannot take, describes what the others will do (upgrades, drains,
// scale-downs), and stores the result as the next revision. Package rollout takes it from there.
package apply
