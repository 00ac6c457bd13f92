// Package formation turns a server into a node. It takes part in the election of the first control
// plane, reports whether this server is fit to lead, and handles operator commands for the fence. It
// then runs kubeadm init on the elected server and kubeadm join on all others, one control plane at a
// time.
package formation
