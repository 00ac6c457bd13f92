// Package bootstrap is the agent: it takes a server from power-on to a Ready node, and maintains the
// cluster afterwards. [Agent.Run] reads in boot order, and [New] wires the features, each of which is a
// package under internal/. The agent reaches the outside only through the interfaces in internal/seam,
// so its tests run whole clusters in memory and in virtual time.
package bootstrap
