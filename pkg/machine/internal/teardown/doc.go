// Package teardown implements bootstrap reset and bootstrap net reset.
//
// It finds what muster and kubeadm left on a server, lists it for a dry run, and removes
// it in an order that is safe to interrupt and repeat: units, announced routes, the node,
// addresses and the firewall, files, and last the election state. The fields of Reset and
// NetworkReset are their dependencies. pkg/bootstrap decides whether a reset is safe.
package teardown
