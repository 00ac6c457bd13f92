// Package seam declares what the agent needs from a server: the host, the network, its peers, the
// directory and Kubernetes. It contains only interfaces and the values that they exchange.
// pkg/machine implements them for real servers, and the tests of pkg/bootstrap implement them in
// memory. The names are public through aliases, so no interface here may gain a method.
package seam
