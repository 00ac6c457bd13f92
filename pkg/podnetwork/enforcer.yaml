# The names are those of the project's own manifest, so applying that one replaces this enforcer
# instead of adding a second.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: kube-network-policies
  namespace: kube-system
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: kube-network-policies
rules:
  - {apiGroups: [""], resources: [namespaces, pods], verbs: [list, watch]}
  - {apiGroups: [networking.k8s.io], resources: [networkpolicies], verbs: [list, watch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: kube-network-policies
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: kube-network-policies}
subjects:
  - {kind: ServiceAccount, name: kube-network-policies, namespace: kube-system}
---
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: kube-network-policies
  namespace: kube-system
spec:
  selector:
    matchLabels: {app: kube-network-policies}
  template:
    metadata:
      labels: {app: kube-network-policies}
    spec:
      hostNetwork: true
      priorityClassName: system-node-critical
      serviceAccountName: kube-network-policies
      tolerations:
        - operator: Exists
      # containerd's NRI socket is not mounted: it would give this pod control of every container,
      # only to learn the addresses of local pods a moment before the API server reports them.
      containers:
        - name: kube-network-policies
          image: "@IMAGE@"
          command: [/bin/netpol]
          args:
            - --hostname-override=$(NODE_NAME)
            - --nfqueue-id=98
            - --metrics-bind-address=127.0.0.1:@METRICS@
            # The rules outlive the process. Without this flag, each restart would drop new
            # connections, and so would disabling the enforcer.
            - --fail-open
          env:
            - name: NODE_NAME
              valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
@ENDPOINT@          resources:
            requests: {cpu: 100m, memory: 50Mi}
          securityContext:
            runAsUser: 0
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL], add: [NET_ADMIN]}
