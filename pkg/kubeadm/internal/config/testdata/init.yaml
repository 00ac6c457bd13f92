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
      value: 10.99.14.9
localAPIEndpoint:
  advertiseAddress: 10.99.14.9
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
controlPlaneEndpoint: 147.75.194.92:6443
encryptionAlgorithm: ECDSA-P256
networking:
  podSubnet: 172.16.0.0/12
  serviceSubnet: 192.168.0.0/16
  dnsDomain: cluster.local
apiServer:
  certSANs:
    - 127.0.0.1
    - 147.75.194.92
  extraArgs:
    - name: shutdown-delay-duration
      value: 3s
controllerManager:
  extraArgs:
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
clusterCIDR: 172.16.0.0/12
healthzBindAddress: 127.0.0.1:10256
kind: KubeProxyConfiguration
metricsBindAddress: 127.0.0.1:10249
mode: nftables
