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
imageRepository: mirror.example.net/k8s
featureGates:
  RootlessControlPlane: false
networking:
  podSubnet: 172.16.0.0/12
  serviceSubnet: 192.168.0.0/16
  dnsDomain: cluster.local
apiServer:
  certSANs:
    - 127.0.0.1
    - 147.75.194.92
    - api.example.net
  extraArgs:
    - name: shutdown-delay-duration
      value: 3s
    - name: audit-policy-file
      value: /etc/kubernetes/pki/audit-policy.yaml
    - name: audit-log-path
      value: /var/log/audit/k8s.log
    - name: audit-log-maxage
      value: "7"
    - name: audit-log-maxbackup
      value: "10"
    - name: audit-log-maxsize
      value: "100"
    - name: authentication-config
      value: /etc/kubernetes/pki/authentication.yaml
    - name: feature-gates
      value: KubeletInUserNamespace=true
    - name: profiling
      value: "false"
  extraVolumes:
    - name: audit-log
      hostPath: /var/log/audit
      mountPath: /var/log/audit
      pathType: DirectoryOrCreate
    - name: webhook
      hostPath: /etc/webhook
      mountPath: /etc/webhook
      readOnly: true
      pathType: Directory
controllerManager:
  extraArgs:
    - name: kube-api-qps
      value: "100"
    - name: kube-api-burst
      value: "200"
    - name: feature-gates
      value: KubeletInUserNamespace=true
    - name: terminated-pod-gc-threshold
      value: "100"
scheduler:
  extraArgs:
    - name: feature-gates
      value: KubeletInUserNamespace=true
    - name: v
      value: "4"
etcd:
  local:
    extraArgs:
      - name: quota-backend-bytes
        value: "8589934592"
---
apiVersion: kubelet.config.k8s.io/v1beta1
cgroupDriver: systemd
featureGates:
  KubeletInUserNamespace: true
kind: KubeletConfiguration
---
apiVersion: kubeproxy.config.k8s.io/v1alpha1
clusterCIDR: 172.16.0.0/12
featureGates:
  KubeletInUserNamespace: true
healthzBindAddress: 127.0.0.1:10256
kind: KubeProxyConfiguration
metricsBindAddress: 127.0.0.1:10249
mode: nftables
