apiVersion: kubeadm.k8s.io/v1beta4
kind: ResetConfiguration
criSocket: unix:///run/containerd/containerd.sock
force: true
cleanupTmpDir: true
timeouts:
  kubernetesAPICall: 20s
  etcdAPICall: 1m0s
