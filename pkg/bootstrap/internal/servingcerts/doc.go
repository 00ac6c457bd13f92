// Package servingcerts approves the kubelets' requests for serving certificates when
// spec.kubernetes.kubelet.serverTLSBootstrap is true. Kubernetes signs these requests but never
// approves them, because it cannot tell which names and addresses belong to a node.
//
// Every control plane approves independently. A request that fails a check is never denied, so
// that an operator or another approver can still approve it.
//
// The same checks decide which addresses of a node are used for pools with `via: nodes`.
package servingcerts
