apiVersion: kubeadm.k8s.io/v1beta4
kind: JoinConfiguration
discovery:
  file:
    kubeConfigPath: /run/muster/discovery.conf
  tlsBootstrapToken: 9a08jv.c0izixklcxtmnze7
controlPlane:
  localAPIEndpoint:
    advertiseAddress: 10.99.14.11
    bindPort: 6443
nodeRegistration:
  name: cp2
  criSocket: unix:///run/containerd/containerd.sock
  imagePullPolicy: IfNotPresent
  imagePullSerial: false
  ignorePreflightErrors:
    - DirAvailable--etc-kubernetes-manifests
    - DirAvailable--var-lib-etcd
    - FileAvailable--etc-kubernetes-bootstrap-kubelet.conf
    - FileAvailable--etc-kubernetes-kubelet.conf
    - FileAvailable--etc-kubernetes-manifests-etcd.yaml
    - FileAvailable--etc-kubernetes-manifests-kube-apiserver.yaml
    - FileAvailable--etc-kubernetes-manifests-kube-controller-manager.yaml
    - FileAvailable--etc-kubernetes-manifests-kube-scheduler.yaml
    - FileAvailable--etc-kubernetes-pki-ca.crt
    - Port-10250
    - Port-10257
    - Port-10259
    - Port-2379
    - Port-2380
    - Port-6443
    - SystemVerification
  kubeletExtraArgs:
    - name: node-ip
      value: 10.99.14.11
skipPhases:
  - kubelet-start
patches:
  directory: /etc/kubernetes/patches
timeouts:
  controlPlaneComponentHealthCheck: 10m0s
  kubeletHealthCheck: 5m0s
  kubernetesAPICall: 5m0s
  etcdAPICall: 5m0s
  tlsBootstrap: 10m0s
  discovery: 10m0s
