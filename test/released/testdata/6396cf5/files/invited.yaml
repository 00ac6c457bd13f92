apiVersion: muster/v1alpha1
kind: Cluster
metadata:
  name: demo
spec:
  id: 476201e44d687e2411225ef7b37d0d81
  platform: packet
  metadata:
    url: http://169.254.169.254
    deadline: 5m0s
    requireBGP: true
  servers:
    expect: 5
    controlPlanes: 3
    eligible:
      none: true
    quorum: safe
    enrol:
      by: known
      inviters: [O2onvM62pC1io6jQKm8Nc2UyFXcd4kOmOsBIoYtZ2ik=]
  join:
    ca: sha256:39a774b9259eaaf92e108c72d5d8c94b3a413728b621b7d3f26a06b19bf8841b
    invitation: T2LRg8ukcPcAAAAAazJ9gQAFARZJjIJrnagFeJyoSBdugtWKPn9RR86Rv8dKWrGMmVTPl4_P6M6ji94eftpoJfJFVTnnVh4FLDM2aghys0s4IQb4s4WdrlEabey2R1l3UysYtcrHFMoEyhJhs5zvdrgzvg
  identity:
    source: mac
  time:
    require: peers
  discovery:
    - static: [10.66.0.3, 10.66.0.5, 10.66.0.7]
  kubernetes:
    version: v1.36.3
    endpoint: 147.75.194.92:6443
    podSubnets: [10.244.0.0/16]
    serviceSubnets: [10.96.0.0/16]
    dnsDomain: cluster.local
    kubelet:
      evictionHard:
        imagefs.available: 1Gi
      failCgroupV1: false
      imageGCHighThresholdPercent: 100
      mergeDefaultEvictionSettings: true
    kubeProxy:
      conntrack:
        maxPerCore: 0
        min: 0
        tcpCloseWaitTimeout: 0s
        tcpEstablishedTimeout: 0s
      mode: nftables
    ignorePreflightErrors: [SystemVerification]
  containerd:
    extra:
      io.containerd.cri.v1.runtime:
        restrict_oom_score_adj: true
  network:
    elasticIPs:
      - address: 147.75.194.92/32
        on: control-planes
    bgp:
      controlPlane: builtin
      services: builtin
    loadBalancer:
      pools:
        - name: public
          addresses: [147.75.40.8/29]
    firewall:
      mode: auto
  ports:
    gossip: 9760
    agents: 9761
    enrolment: 9762
    directory: 9763
  upkeep:
    snapshots:
      recipients: [age1zvkyg2lqzraa2lnjvqej32nkuu0ues2s82hzrye869xeexvn73equnujwj]
secret: wq1bBDj438e16tSmxTFkYntW0C83TNSO30PtIP/9mZ4=
