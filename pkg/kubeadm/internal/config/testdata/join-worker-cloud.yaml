apiVersion: kubeadm.k8s.io/v1beta4
kind: JoinConfiguration
discovery:
  file:
    kubeConfigPath: /run/muster/discovery.conf
  tlsBootstrapToken: 9a08jv.c0izixklcxtmnze7
nodeRegistration:
  name: w1
  criSocket: unix:///run/containerd/containerd.sock
  imagePullPolicy: IfNotPresent
  imagePullSerial: false
  kubeletExtraArgs:
    - name: node-ip
      value: 10.99.14.5
    - name: cloud-provider
      value: external
patches:
  directory: /etc/kubernetes/patches
timeouts:
  controlPlaneComponentHealthCheck: 10m0s
  kubeletHealthCheck: 5m0s
  kubernetesAPICall: 5m0s
  etcdAPICall: 5m0s
  tlsBootstrap: 10m0s
  discovery: 10m0s
