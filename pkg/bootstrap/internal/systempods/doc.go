// Package systempods reports failures of the pods that muster and kubeadm install: kube-proxy, the
// pod network, the NetworkPolicy controller and CoreDNS. Each node watches its own pods, and each
// control plane also watches the endpoints of the cluster DNS, so the cost per server does not grow
// with the cluster.
package systempods
