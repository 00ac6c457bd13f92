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
    - name: node-labels
      value: example.net/pool=a,rack=7
  taints:
    - key: gpu
      value: a100
      effect: NoSchedule
    - key: new
      effect: NoExecute
patches:
  directory: /etc/kubernetes/patches
timeouts:
  controlPlaneComponentHealthCheck: 10m0s
  kubeletHealthCheck: 5m0s
  kubernetesAPICall: 5m0s
  etcdAPICall: 5m0s
  tlsBootstrap: 10m0s
  discovery: 10m0s
