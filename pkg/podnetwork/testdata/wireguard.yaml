# The names are those of flannel's own manifest: whoever applies that one later takes this
# flannel over, and has no second one beside it.
apiVersion: v1
kind: Namespace
metadata:
  name: kube-flannel
  labels:
    app.kubernetes.io/managed-by: muster
    pod-security.kubernetes.io/enforce: privileged
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: flannel
  namespace: kube-flannel
---
# flannel reads which node has which range, and notes on its own where it answers.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: flannel
rules:
  - {apiGroups: [""], resources: [nodes], verbs: [get, list, watch]}
  - {apiGroups: [""], resources: [nodes/status], verbs: [patch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: flannel
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: flannel}
subjects:
  - {kind: ServiceAccount, name: flannel, namespace: kube-flannel}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: kube-flannel-cfg
  namespace: kube-flannel
data:
  net-conf.json: '{"EnableIPv4":true,"EnableIPv6":true,"Network":"10.244.0.0/16","IPv6Network":"fd01::/48","EnableNFTables":true,"Backend":{"Type":"wireguard","MTU":1400}}'
  # portmap serves hostPort.
  cni-conf.json: |
    {
      "cniVersion": "0.4.0",
      "name": "cbr0",
      "plugins": [
        {"type": "flannel", "delegate": {"isDefaultGateway": true, "hairpinMode": true}},
        {"type": "portmap", "capabilities": {"portMappings": true}}
      ]
    }
---
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: kube-flannel-ds
  namespace: kube-flannel
spec:
  selector:
    matchLabels: {app: flannel}
  template:
    metadata:
      labels: {app: flannel}
    spec:
      hostNetwork: true
      priorityClassName: system-node-critical
      serviceAccountName: flannel
      tolerations:
        - operator: Exists
      initContainers:
        - name: install-cni-plugin
          image: ghcr.io/flannel-io/flannel-cni-plugin:v1.10.0-flannel1
          command: [cp, -f, /flannel, /opt/cni/bin/flannel]
          volumeMounts:
            - {name: cni-bin, mountPath: /opt/cni/bin}
      containers:
        - name: kube-flannel
          image: ghcr.io/flannel-io/flannel:v0.28.11
          command: [/opt/bin/flanneld]
          args: [--kube-subnet-mgr, --ip-masq, --iface=$(HOST_IP), --healthz-ip=127.0.0.1, --healthz-port=10253]
          env:
            - name: NODE_NAME
              valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
            - name: HOST_IP
              valueFrom: {fieldRef: {fieldPath: status.hostIP}}
          # On lo, as nobody but the kubelet asks.
          readinessProbe:
            httpGet: {host: 127.0.0.1, port: 10253, path: /readyz}
            periodSeconds: 2
          livenessProbe:
            httpGet: {host: 127.0.0.1, port: 10253, path: /healthz}
            initialDelaySeconds: 10
            periodSeconds: 30
          # The node is Ready once it has this file. Before flannel has written subnet.env,
          # its first pods would fail and wait 15 s for their next try.
          lifecycle:
            postStart:
              exec:
                command:
                  - /bin/sh
                  - -c
                  - ip route replace blackhole 10.244.0.0/16 metric 4096; ip route replace blackhole fd01::/48 metric 4096; case $(iptables -w -S FORWARD 2>&1) in *'-P FORWARD DROP'*) for side in -s -d; do iptables -w -C FORWARD $side 10.244.0.0/16 -j ACCEPT || iptables -w -A FORWARD $side 10.244.0.0/16 -j ACCEPT; done;; esac; case $(ip6tables -w -S FORWARD 2>&1) in *'-P FORWARD DROP'*) for side in -s -d; do ip6tables -w -C FORWARD $side fd01::/48 -j ACCEPT || ip6tables -w -A FORWARD $side fd01::/48 -j ACCEPT; done;; esac; n=600; until test -s /run/flannel/subnet.env; do n=$(( n - 1 )); test $n -gt 0 || exit 1; sleep 0.2; done; /opt/bin/install-conf /etc/kube-flannel/cni-conf.json /etc/cni/net.d/10-flannel.conflist
          resources:
            requests: {cpu: 100m, memory: 50Mi}
          securityContext:
            capabilities: {add: [NET_ADMIN, NET_RAW]}
          volumeMounts:
            - {name: run, mountPath: /run/flannel}
            - {name: cni-conf, mountPath: /etc/cni/net.d}
            - {name: config, mountPath: /etc/kube-flannel}
            - {name: xtables-lock, mountPath: /run/xtables.lock}
      volumes:
        - {name: run, hostPath: {path: /run/flannel, type: DirectoryOrCreate}}
        - {name: cni-bin, hostPath: {path: /opt/cni/bin, type: DirectoryOrCreate}}
        - {name: cni-conf, hostPath: {path: /etc/cni/net.d, type: DirectoryOrCreate}}
        - {name: config, configMap: {name: kube-flannel-cfg}}
        - {name: xtables-lock, hostPath: {path: /run/xtables.lock, type: FileOrCreate}}
