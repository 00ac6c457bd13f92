{{- define "node" }}
nodeRegistration:
  name: {{.Name}}
  criSocket: unix:///run/containerd/containerd.sock
  kubeletExtraArgs: [{name: node-ip, value: {{.Address}}}]
  ignorePreflightErrors: [SystemVerification]
{{- end }}
{{- if .First -}}
apiVersion: kubeadm.k8s.io/v1beta4
kind: InitConfiguration
bootstrapTokens: [{token: {{.Token}}, ttl: 2h0m0s}]
localAPIEndpoint: {advertiseAddress: {{.Address}}, bindPort: 6443}
{{- template "node" . }}
---
apiVersion: kubeadm.k8s.io/v1beta4
kind: ClusterConfiguration
kubernetesVersion: v1.36.3
controlPlaneEndpoint: {{.Endpoint}}
encryptionAlgorithm: ECDSA-P256
networking: {podSubnet: {{.Pods}}, serviceSubnet: {{.Services}}}
---
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
failCgroupV1: false
# As for the agents: images are on the host's disk, which others may have filled.
imageGCHighThresholdPercent: 100
evictionHard: {imagefs.available: 1Gi}
mergeDefaultEvictionSettings: true
---
apiVersion: kubeproxy.config.k8s.io/v1alpha1
kind: KubeProxyConfiguration
mode: nftables
conntrack: {maxPerCore: 0, min: 0, tcpEstablishedTimeout: 0s, tcpCloseWaitTimeout: 0s}
{{- else -}}
apiVersion: kubeadm.k8s.io/v1beta4
kind: JoinConfiguration
discovery:
  file: {kubeConfigPath: /root/discovery.conf}
  tlsBootstrapToken: {{.Token}}
{{- template "node" . }}
{{- if .Control }}
controlPlane:
  localAPIEndpoint: {advertiseAddress: {{.Address}}, bindPort: 6443}
{{- end }}
{{- end }}
