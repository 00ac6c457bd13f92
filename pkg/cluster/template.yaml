# The cluster file of muster: it describes what your servers become.
# Every key is described in docs/cluster-file.md.
#
#   userdata check               # problems by file:line:col, and the size
#   userdata plan                # who becomes what, and what if some servers never boot
#   userdata lock                # pins what servers install, unless all of it is in their image
#   userdata render > user-data  # the same user-data for every server; the secret is in it
#   userdata diff user-data      # later: what a change to this file means for running servers
#
# Lines marked CHANGE have example addresses; `userdata check` warns until you replace them.
# Editors check while you write, with `userdata schema > cluster.schema.json` and a first line
# "# yaml-language-server: $schema=cluster.schema.json".
apiVersion: muster/v1alpha1
kind: Cluster
metadata:
  name: @NAME@
spec:
  # Random, new for every cluster: servers with another id never join this one.
  id: "@ID@"

  # Where a server learns its name and addresses. packet: the Packet / Equinix Metal document at
  # URL/metadata. static: spec.static describes every server. auto, ec2, …: docs/platforms.md.
  platform: packet
  metadata:
    url: http://192.0.2.254 # CHANGE

  servers:
    # Every server that gets this user-data, workers included. All of them vote, and most of them (4
    # of 5) must see each other before anything is created. Fixed once the cluster has formed: add
    # more servers later with `userdata render --join`.
    expect: @EXPECT@
    controlPlanes: @PLANES@ # use 1, or 3 to tolerate one failure
    @WORKLOADS@
    # Who may become a control plane; leave it out and every server may.
    # eligible: {hostname: "cp-*"} # or {tag: muster-role}, {list: [cp-1, cp-2, cp-3]}
    # Once the cluster has formed, the secret only lets a server knock. It gets in as known hardware,
    # with an invitation (`userdata render --join --for 48h --servers 5`) or by `bootstrap approve`.
    enrol:
      by: known
      # inviters: [] # `userdata inviter` prints a key

  # Private addresses of some founding servers. One that boots is enough for all to find each other.
  discovery:
    - static: [192.0.2.9, 192.0.2.11, 192.0.2.13] # CHANGE

  # Where servers get the agent. Leave it out when the agent is baked into the image.
  # agent:
  #   urls: ["https://mirror.example.net/bootstrap_linux_ARCH"] # ARCH becomes amd64 or arm64
  #   sha256: {amd64: "", arm64: ""}                            # sha256sum of each file

  kubernetes:
    version: v1.36.3
    # The API server's address for clients: an Elastic IP below, or, when something else leads to
    # the control planes, {address: api.example.net:6443, external: true}.
    endpoint: 198.51.100.92:6443 # CHANGE
    # Neither may overlap your networks. One range per address family.
    podSubnets: [172.16.0.0/12] # every server takes a /24
    serviceSubnets: [192.168.0.0/16]
    # The API servers encrypt Secrets in etcd. muster's snapshots contain the key; for your own see
    # docs/operations.md, "The key of Secrets".
    encryptSecrets: true

  network:
    # The network of the pods, installed by the control planes. For NetworkPolicies, which flannel
    # ignores, write calico, or none and bring your own: the choice is fixed once the cluster has formed.
    podNetwork: flannel
    # Addresses that servers announce to their routers by BGP.
    elasticIPs:
      - {address: 198.51.100.92/32, on: control-planes} # CHANGE
    # Services of type LoadBalancer get an address of these, which muster announces, too. Without a range
    # that your routers route to the servers, remove both lines. For MetalLB, Calico or Cilium: docs/network.md.
    bgp: {services: builtin}
    loadBalancer: {pools: [{name: public, addresses: [198.51.100.96/29]}]} # CHANGE
    # On servers with a public address a firewall protects the ports of Kubernetes, NodePorts included.
    # metadata: root also lets only root reach the metadata service, which hands out the secret.
    # firewall: {allow: [{port: 30443, from: [0.0.0.0/0, "::/0"]}], metadata: root}

  # Manifests that the control planes apply in this order, after the pod network. Files beside this one
  # become part of the user-data, whose size is limited; larger ones need a url and a sha256.
  # addons:
  #   - {name: ingress, url: "https://mirror.example.net/ingress.yaml", sha256: "", wait: [{rollout: deployment/ingress, namespace: ingress}]}
  #   - {name: pools, file: pools.yaml}

  # Snapshots of etcd outlive the control planes only with a public key of yours, from age-keygen.
  # Reboots for the operating system, and a window for them and for upgrades: docs/maintenance.md.
  # upkeep: {snapshots: {recipients: []}}

  # Ports of the agents, if the defaults are in use.
  # ports: {gossip: 9760, agents: 9761, enrolment: 9762, directory: 9763}
