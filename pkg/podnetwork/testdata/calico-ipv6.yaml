kind: Widget
metadata:
  name: calico-node
spec:
  enum:
    - "On"
    - "1"
    - 1
---
data:
  cni_network_config: '{"mtu": __MTU__, "ipam": {"type": "calico-ipam", "assign_ipv4": "false", "assign_ipv6": "true"}}'
kind: ConfigMap
metadata:
  name: calico-config
---
kind: DaemonSet
metadata:
  name: calico-node
spec:
  template:
    spec:
      containers:
        - env:
            - name: KEPT
              value: "yes"
            - name: CALICO_IPV4POOL_CIDR
              value: none
            - name: CALICO_IPV6POOL_CIDR
              value: fd01::/48
            - name: CALICO_IPV6POOL_NAT_OUTGOING
              value: "true"
            - name: CALICO_IPV6POOL_VXLAN
              value: Always
            - name: CLUSTER_TYPE
              value: k8s
            - name: FELIX_IPV6SUPPORT
              value: "true"
            - name: FELIX_NFTABLESMODE
              value: Enabled
            - name: IP
              value: none
            - name: IP6
              value: autodetect
            - name: IP6_AUTODETECTION_METHOD
              value: kubernetes-internal-ip
          image: quay.io/calico/node:v3.32.1@sha256:aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa
      initContainers:
        - image: quay.io/calico/cni:v3.32.1
---
kind: Deployment
metadata:
  name: calico-kube-controllers
spec:
  template:
    spec:
      containers:
        - env:
            - name: ENABLED_CONTROLLERS
              value: node
          image: quay.io/calico/kube-controllers:v3.32.1
