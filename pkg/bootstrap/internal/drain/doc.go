// Package drain evicts the pods of a node as kubectl drain does: it lists them once and waits for
// those UIDs. The draining server tracks progress and applies the timeout (Drainer, Caller), and a
// control plane does the evictions on its behalf (EvictListed). Dry runs use the same rules to name
// the pods that would lose data or block the drain.
package drain
