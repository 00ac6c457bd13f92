apiVersion: muster/v1alpha1
kind: Cluster
metadata: {name: rack}
spec:
  id: 5b0c6d1f9e2a47b88c3d4e5f60718293
  platform: auto
  static:
    - match: {all: true}
      bgpNeighbors: [{customerAS: 65000, peerAS: 65530, peerIPs: [10.99.19.1]}]
    - match: {mac: "52:54:00:00:19:12"}
      id: second
      hostname: second
      addresses: [{address: 10.99.19.12/24, gateway: 10.99.19.1}]
  servers: {expect: 1, controlPlanes: 1, workloads: all}
  agent: {from: image}
  time: {require: peers}
  discovery: [{static: [10.99.19.11]}]
  kubernetes:
    version: @KUBERNETES@
    endpoint: 147.75.194.92:6443
    # For emulation alone, in which these two miss the 10 s of their lease.
    controllerManager: {extraArgs: [{name: leader-elect, value: "false"}]}
    scheduler: {extraArgs: [{name: leader-elect, value: "false"}]}
  network:
    podNetwork: flannel
    elasticIPs: [{address: 147.75.194.92/32, on: control-planes}]
    bgp: {services: builtin}
    loadBalancer: {pools: [{name: public, addresses: [147.75.40.8/29]}]}
  addons: [{name: web, file: web.yaml}]
