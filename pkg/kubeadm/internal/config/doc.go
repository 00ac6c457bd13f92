// Package config generates and edits kubeadm's configuration (kubeadm.k8s.io/v1beta4).
//
// It owns the files for kubeadm init, join, upgrade, reset and certs renew, the API
// server's audit and authentication files, and edits to a ClusterConfiguration or a
// static pod manifest. It has no state and does no I/O: pkg/kubeadm reads and writes
// the files and runs kubeadm.
package config
