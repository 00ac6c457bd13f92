apiVersion: kubeadm.k8s.io/v1beta4
kind: InitConfiguration
bootstrapTokens:
  - token: 9a08jv.c0izixklcxtmnze7
    description: 'muster: created by kubeadm init, unused'
    ttl: 15m0s
    usages:
      - signing
      - authentication
    groups:
      - system:bootstrappers:kubeadm:default-node-token
nodeRegistration:
  name: cp1
  criSocket: unix:///run/containerd/containerd.sock
  imagePullPolicy: IfNotPresent
  imagePullSerial: false
  kubeletExtraArgs:
    - name: node-ip
      value: fd66::1:1
localAPIEndpoint:
  advertiseAddress: fd66::1:1
  bindPort: 6443
patches:
  directory: /etc/kubernetes/patches
timeouts:
  controlPlaneComponentHealthCheck: 10m0s
  kubeletHealthCheck: 5m0s
  kubernetesAPICall: 5m0s
  etcdAPICall: 5m0s
  tlsBootstrap: 10m0s
  discovery: 10m0s
---
apiVersion: kubeadm.k8s.io/v1beta4
kind: ClusterConfiguration
clusterName: k8s-bgp
kubernetesVersion: v1.36.3
controlPlaneEndpoint: '[2604:1380:1::92]:6443'
encryptionAlgorithm: ECDSA-P256
networking:
  podSubnet: fd01::/64
  serviceSubnet: fd98::/108
  dnsDomain: cluster.local
apiServer:
  certSANs:
    - 127.0.0.1
    - 2604:1380:1::92
  extraArgs:
    - name: shutdown-delay-duration
      value: 3s
controllerManager:
  extraArgs:
    - name: node-cidr-mask-size-ipv6
      value: "80"
    - name: kube-api-qps
      value: "100"
    - name: kube-api-burst
      value: "200"
---
apiVersion: kubelet.config.k8s.io/v1beta1
cgroupDriver: systemd
kind: KubeletConfiguration
---
apiVersion: kubeproxy.config.k8s.io/v1alpha1
clusterCIDR: fd01::/64
healthzBindAddress: 127.0.0.1:10256
kind: KubeProxyConfiguration
metricsBindAddress: 127.0.0.1:10249
mode: nftables
