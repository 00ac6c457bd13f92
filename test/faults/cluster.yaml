apiVersion: muster/v1alpha1
kind: Cluster
metadata:
  name: faults
spec:
  id: "{{.P.ID}}"
{{- if .P.Metadata}}
  platform: {{.P.Platform}}
  metadata: {url: "{{.P.Metadata}}", requireBGP: {{eq .P.Platform "packet"}}}
{{- else}}
  platform: static
{{- end}}
  servers:
    expect: {{.P.Expect}}
    controlPlanes: {{.P.ControlPlanes}}
    eligible: {{.P.Eligible}}
{{- if .P.Enrol}}
    enrol: {{.P.Enrol}}
    replace: {after: 1m}
{{- end}}
  # Containers have no DMI UUID.
  identity: {source: mac}
  # They share one clock, which nothing synchronises.
  time: {require: peers}
  discovery: [{{.P.Discovery}}]
{{- if .P.Webhook}}
  report: {webhook: "{{.P.Webhook}}"}
{{- end}}
{{- if .P.Agent}}
  agent: {urls: ["file:///opt/next"], sha256: {amd64: {{.P.Agent}}}}
{{- end}}
{{- if .P.Join}}
  join: {ca: "{{.P.Join}}"{{with .P.Invitation}}, invitation: "{{.}}"{{end}}}
{{- end}}
  kubernetes:
    version: {{.Version}}
    endpoint: {address: {{.Balancer}}:{{.Port}}, external: true}
    podSubnets: [10.244.0.0/16]
    serviceSubnets: [10.96.0.0/16]
    # The host's cgroups may be of version 1.
    ignorePreflightErrors: [SystemVerification]
    kubelet: {failCgroupV1: false}
{{- if not .P.Metadata}}
  static:
{{- range $i, $name := .P.Names}}
    - {match: {hostname: {{$name}}}, id: {{$name}}, hostname: {{or (index $.P.CallsItself $name) $name}}, tags: [{{index $.P.Tags $name}}], addresses: [{address: {{address $i}}/{{$.Bits}}}]}
{{- end}}
{{- end}}
