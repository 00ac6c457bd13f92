apiVersion: audit.k8s.io/v1
kind: Policy
rules:
  - level: None
    users:
      - system:kube-proxy
    verbs:
      - watch
    resources:
      - resources:
          - endpoints
          - services
  - level: Metadata
omitStages:
  - RequestReceived
