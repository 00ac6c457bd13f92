# What servers install, by digest. Written by `userdata lock`; commit it with the cluster file.
apiVersion: muster/v1alpha1
kind: Lock
artifacts:
  - name: agent
    urls: ['http://mirror/muster/bootstrap_linux_ARCH']
    amd64:
      sha256: 2b24dfe756a39fdb1395578efe1e69778a84124aec8e93f9564ca8eb4535ca45
      size: 15
    arm64:
      sha256: 74f8f8f90fdebcf730d128c8c051d2ed7658a38c87d61dd1720e3ac3bb18acb8
      size: 15
  - name: cni-plugins
    version: v1.9.1
    urls: ['http://mirror/github.com/containernetworking/plugins/releases/download/v1.9.1/cni-plugins-linux-ARCH-v1.9.1.tgz']
    amd64:
      sha256: 87aaeb5a5c5e1b8cde8c9cf9d994ffec45397d18caed22b10bef1140d7630f03
      size: 41
    arm64:
      sha256: 761ae430c6d2dd750e989596010148da48e95c8fbec6b0c2e603da4a289e017d
      size: 41
  - name: containerd
    version: v2.3.4
    urls: ['http://mirror/github.com/containerd/containerd/releases/download/v2.3.4/containerd-2.3.4-linux-ARCH.tar.gz']
    amd64:
      sha256: edf412c40881b2f3849c4f632e109965e2793a74f7ebed69ea8a2ede440c300a
      size: 42
    arm64:
      sha256: 6ba9dbc1c003cad0a405c1dbed2082e857428adf37bfca4e9a2f0315731143f0
      size: 42
  - name: crictl
    version: v1.36.0
    urls: ['http://mirror/github.com/kubernetes-sigs/cri-tools/releases/download/v1.36.0/crictl-v1.36.0-linux-ARCH.tar.gz']
    amd64:
      sha256: ba66602df0ae42bc977981efbcbfb847565cad162dd9acd1f2597076c7de2b52
      size: 40
    arm64:
      sha256: ba9506cae8f6792e0875fbe1f4489c9866cbd2c0cbad1d7c409ad34896e88c95
      size: 40
  - name: images-core
    urls: ['http://mirror/images-ARCH.tar']
    amd64:
      sha256: d4c7207d15a063248c23461fca31dfb93411f505db3a9a8f7e1f8b9f32380abb
      size: 16
    arm64:
      sha256: 6f0c0e263a390d936e42516b0c4261c3af2f6be1dbb82660fa5bce245fdd5853
      size: 16
  - name: kubeadm
    version: v1.36.3
    urls: ['http://mirror/dl.k8s.io/release/v1.36.3/bin/linux/ARCH/kubeadm']
    amd64:
      sha256: 1dd6ab04b3db34c7122c0dccae6be4a8f7aa4682ed82b504032ad2bad6b850bc
      size: 17
    arm64:
      sha256: 7a700b8bcdaf9e90e052d7dc3bd350f25f02a8d23f8c6b1074ffa30f121eb4ab
      size: 17
  - name: kubectl
    version: v1.36.3
    urls: ['http://mirror/dl.k8s.io/release/v1.36.3/bin/linux/ARCH/kubectl']
    amd64:
      sha256: 5aa881dfeb22b9f43f4e18f40aedab129a7059c95bca97ae59d3f38278c3b81a
      size: 17
    arm64:
      sha256: e52fbd612ebc37ebfc3a3c1f47dccad7aeb4ffce24c5d579fb7fb40969c90e6e
      size: 17
  - name: kubelet
    version: v1.36.3
    urls: ['http://mirror/dl.k8s.io/release/v1.36.3/bin/linux/ARCH/kubelet']
    amd64:
      sha256: 05d558402c20763429af54857c8b6fc37c8076ad58a247c9086b7dff2661d7f9
      size: 17
    arm64:
      sha256: 3908f295a7b62d04f9ad1751941f608aceed0f30ab89d9b7bc488ad72e0a398f
      size: 17
  - name: runc
    version: v1.4.3
    urls: ['http://mirror/github.com/opencontainers/runc/releases/download/v1.4.3/runc.ARCH']
    amd64:
      sha256: d1cbdd7f1d124a9f1a15cd1c0fbd0037394fc665d3c49fea39782b0b32079b66
      size: 14
    arm64:
      sha256: 260670b2d7c13a6d1ce35bc540a8d31fe0b504d788d1ef10e070b1cb4c8ab745
      size: 14
