// Package endpoint owns the list of control planes behind the cluster-local endpoint. It copies the list
// from the directory to this server's /etc/hosts and, on a worker, to the balancer.
package endpoint
