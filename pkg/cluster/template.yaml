# muster cluster file: the desired state of your cluster.
# See docs/cluster-file.md for all keys.
#
#   userdata check               # validate this file and show the user-data size
#   userdata plan                # show server roles and what happens if servers fail to boot
#   userdata lock                # pin the artifacts to install (not needed if the image has them all)
#   userdata render > user-data  # generate the user-data for all servers; it contains the secret
#   userdata diff user-data      # show how a later change to this file affects running servers
#
# Lines marked CHANGE contain example addresses; `userdata check` warns until you replace them.
# To generate a file for your own site instead, use `userdata init` with --inventory or --platform.
# For validation in your editor, run `userdata schema > cluster.schema.json` and add the first line
# "# yaml-language-server: $schema=cluster.schema.json".
apiVersion: muster/v1alpha1
kind: Cluster
metadata:
  name: @NAME@
spec:
  # Random and unique to each cluster. Servers with a different ID cannot join.
  id: "@ID@"

  # The source of each server's name and addresses. packet: Packet / Equinix Metal metadata at
  # URL/metadata. static: spec.static lists every server. For auto, ec2 and others, see docs/platforms.md.
  platform: packet
  metadata:
    url: http://192.0.2.254 # CHANGE

  servers:
    # The number of servers that receive this user-data, including workers. All of them vote, and a quorum
    # (4 of 5) must be reachable before the cluster is created. Cannot be changed after the cluster has
    # formed; to add servers later, use `userdata render --join`.
    expect: @EXPECT@
    controlPlanes: @PLANES@ # use 1, or 3 to tolerate one failure
    @WORKLOADS@
    # The servers that can become control planes. By default, all servers are eligible.
    # eligible: {hostname: "cp-*"} # or {tag: muster-role}, {list: [cp-1, cp-2, cp-3]}
    # Closed join policy: after the cluster has formed, the secret alone is not enough to join. A server
    # needs known hardware, an invitation (`userdata render --join --for 48h --servers 5`) or `bootstrap approve`.
    enrol:
      by: known
      # inviters: [] # `userdata inviter` prints a key

  # Private addresses of some founding servers. At least one of them must boot for discovery to work.
  discovery:
    - static: [192.0.2.9, 192.0.2.11, 192.0.2.13] # CHANGE

  # Where servers get the agent: release (a published release), local (the bootstrap binary next to
  # userdata) or image (included in the server image). For your own web server, use urls and sha256.
  agent:
    from: local

  # Allow the agent to install missing kernel modules and tools, and to open the cluster's ports in ufw
  # or firewalld. Otherwise, it reports the commands that you need to run.
  host: {installPackages: true, openPorts: true}

  kubernetes:
    version: v1.36.3
    # The address that clients use to reach the API server: one of the Elastic IPs below or, for an
    # external load balancer, {address: api.example.net:6443, external: true}.
    endpoint: 198.51.100.92:6443 # CHANGE
    # The pod and Service ranges must not overlap your networks. Use one range per address family.
    podSubnets: [172.16.0.0/12] # each node is allocated a /24
    serviceSubnets: [192.168.0.0/16]
    # Encrypt Secrets at rest in etcd. muster's snapshots include the Secrets encryption key. If you take
    # your own snapshots, see docs/operations.md, "The Secrets encryption key".
    encryptSecrets: true

  network:
    # The pod network that the control planes install. Or use "calico", or use "none" and install your
    # own. Cannot be changed after the cluster has formed.
    podNetwork: flannel
    # Enforce NetworkPolicies; see docs/network-policy.md. Remove this line if you do not use flannel.
    networkPolicy: {enforce: true}
    # Addresses that servers announce to their routers over BGP.
    elasticIPs:
      - {address: 198.51.100.92/32, on: control-planes} # CHANGE
    # muster assigns addresses from this pool to LoadBalancer Services and announces them. If you have no range
    # that is routed to the servers, remove both lines. For MetalLB, Calico or Cilium, see docs/network.md.
    bgp: {services: builtin}
    loadBalancer: {pools: [{name: public, addresses: [198.51.100.96/29]}]} # CHANGE
    # On servers with a public address, a firewall protects the Kubernetes ports, including NodePorts.
    # Set metadata: root to allow only root to access the metadata service, which serves the secret.
    # firewall: {allow: [{port: 30443, from: [0.0.0.0/0, "::/0"]}], metadata: root}

  # Manifests that the control planes apply in order, after the pod network. Local files are embedded in
  # the user-data, which has a size limit; use url and sha256 for large manifests.
  # addons:
  #   - {name: ingress, url: "https://mirror.example.net/ingress.yaml", sha256: "", wait: [{rollout: deployment/ingress, namespace: ingress}]}
  #   - {name: pools, file: pools.yaml}

  # To restore an etcd snapshot after losing all control planes, you need an age recipient (from age-keygen).
  # For automatic OS reboots and maintenance windows, see docs/operations.md.
  # upkeep: {snapshots: {recipients: []}}

  # Agent ports. Change them if the defaults are already in use.
  # ports: {gossip: 9760, agents: 9761, enrolment: 9762, directory: 9763}
