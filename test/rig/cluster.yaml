apiVersion: muster/v1alpha1
kind: Cluster
metadata:
  name: {{.C.Name}}
spec:
  id: "{{.C.ID}}"
  platform: {{.C.Platform}}
{{- if eq .C.Platform "packet"}}
  metadata:
    url: "{{.MetadataURL}}"
{{- else if ne .C.Platform "nocloud"}}
  static:
{{- if not .LAN}}
    - match: {all: true}
      bgpNeighbors:
        - customerAS: {{.ServerAS}}
          peerAS: {{.RouterAS}}
          peerIPs: [{{range $i, $a := .Routers}}{{if $i}}, {{end}}{{$a}}{{end}}]
          multihop: true
          md5: {{.MD5}}
{{- end}}
{{- range .Described}}
    - match: {mac: "{{.MAC}}"}
      id: {{.ID}}
      hostname: {{.Name}}
      tags: [{{range .Tags}}"{{.}}"{{end}}]
      addresses: [{address: {{(index .Lines 0).Link}}, gateway: {{.Gateway}}}]
{{- end}}
{{- end}}
  servers:
    expect: {{.C.Servers}}
    controlPlanes: {{.C.ControlPlanes}}
    eligible: {{.C.Eligible}}
{{- if .C.Workloads}}
    workloads: {{.C.Workloads}}
{{- end}}
{{- if .C.ReplaceAfter}}
    replace: {after: {{.C.ReplaceAfter}}}
{{- end}}
{{- if .C.Closed}}
    enrol: {by: known, inviters: ["{{.Inviter}}"]}
{{- end}}
{{- if .Electors}}
    electors: [{{range $i, $a := .Electors}}{{if $i}}, {{end}}"{{$a}}"{{end}}]
{{- end}}
{{- if .C.Metrics}}
  ports: {metrics: {{.C.Metrics}}}
{{- end}}
{{- template "container spec"}}
  discovery: [{{if .C.Ways}}{{.C.Ways}}{{else}}{static: [{{range $i, $a := .Discovery}}{{if $i}}, {{end}}"{{$a}}"{{end}}]}{{end}}]
{{- if .C.AgentSHA256}}
  agent:
    urls: ["{{or .C.AgentURL (print .MetadataURL "/files/bootstrap")}}"]
    sha256: {amd64: "{{.C.AgentSHA256}}"}
{{- end}}
{{- if .C.Artifacts}}
  artifacts: {{.C.Artifacts}}
{{- end}}
{{- range .C.Spec}}
  {{.}}
{{- end}}
  kubernetes:
    version: v1.36.3
{{- if not .C.NoEndpoint}}
    endpoint: "{{.Endpoint}}"
{{- end}}
    podSubnets: [{{range $i, $a := .Pods}}{{if $i}}, {{end}}"{{$a}}"{{end}}]
    serviceSubnets: [{{range $i, $a := .Services}}{{if $i}}, {{end}}"{{$a}}"{{end}}]
{{- range .C.Kubernetes}}
    {{.}}
{{- end}}
{{- template "container kubernetes"}}
      mode: nftables
{{- if .C.Public}}
      # In this mode NodePorts are on the node's own address only, unless it is told so.
      nodePortAddresses: [0.0.0.0/0]
{{- end}}
{{- if .C.Addons}}
  addons: {{.C.Addons}}
{{- end}}
{{- if or .C.Services .C.PodNetwork (not .C.NoEndpoint)}}
  network:
{{- end}}
{{- if .C.PodNetwork}}
    podNetwork: {{.C.PodNetwork}}
{{- end}}
{{- if not .C.NoEndpoint}}
    elasticIPs:
{{- range .ElasticIPs}}
      - {address: "{{.}}", on: control-planes{{if $.LAN}}, via: link{{end}}}
{{- end}}
{{- end}}
{{- if .C.Services}}
{{- if not .LAN}}
    bgp: {services: builtin}
{{- end}}
    loadBalancer: {pools: [{name: public, {{if .LAN}}via: link, {{end}}addresses: [{{range $i, $a := .Pool}}{{if $i}}, {{end}}"{{$a}}"{{end}}]}]}
{{- end}}

{{- define "container spec"}}
  # Containers have no DMI UUID.
  identity: {source: mac}
  # They share one clock, which nothing synchronises.
  time: {require: peers}
  # Without CAP_SYS_RESOURCE nothing may lower its oom_score_adj.
  containerd: {extra: {io.containerd.cri.v1.runtime: {restrict_oom_score_adj: true}}}
{{- end}}

{{- define "container kubernetes"}}
    # The host's cgroups may be of version 1, which kubeadm and kubelet refuse.
    ignorePreflightErrors: [SystemVerification]
    kubelet:
      failCgroupV1: false
      # Images lie on the host's disk, of which a large share may be used by others.
      imageGCHighThresholdPercent: 100
      evictionHard: {imagefs.available: 1Gi}
      mergeDefaultEvictionSettings: true
    kubeProxy:
      # Not writable in a network namespace; 0 leaves them alone.
      conntrack: {maxPerCore: 0, min: 0, tcpEstablishedTimeout: 0s, tcpCloseWaitTimeout: 0s}
{{- end}}
