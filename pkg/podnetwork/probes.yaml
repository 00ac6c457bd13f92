# Keeps muster's probes working under a default-deny policy in kube-system. Peers are selected by
# address, because a probe pod is static: it runs before, and without, its mirror pod.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: muster-probe
  namespace: kube-system
spec:
  podSelector:
    matchLabels: {app.kubernetes.io/name: muster-probe}
  policyTypes: [Ingress, Egress]
  ingress:
    - from: [@PODS@]
      ports: [{protocol: UDP, port: 9766}, {protocol: TCP, port: 9766}]
  # A Service's backends can have any address and port.
  egress:
    - {}
