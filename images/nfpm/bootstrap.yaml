# images/package.sh lays out what src names. The package has no scripts and starts nothing:
# muster-fetch copies the agent to where units run it, so a cluster outlives the package.
name: muster-bootstrap
arch: ${ARCH}
version: ${VERSION}
section: admin
maintainer: ${MAINTAINER}
homepage: https://github.com/mustermetal/muster
license: Apache-2.0
description: |-
  agent that turns bare-metal servers into a Kubernetes cluster
  The agent is inactive until the server has user-data from muster-userdata.
overrides:
  deb:
    recommends: [conntrack, ethtool, iproute2, iptables, nftables, socat]
    suggests: [dosfstools, fdisk, mmdebstrap, mtools, qemu-utils, zstd] # for disk.sh
  rpm:
    recommends: [conntrack-tools, ethtool, iproute, iptables, nftables, socat]
deb: {fields: {Source: muster}}
rpm: {buildhost: muster}
contents:
  - {src: bootstrap, dst: /usr/lib/muster/bootstrap}
  - {src: ../lib/muster/bootstrap, dst: /usr/bin/bootstrap, type: symlink}
  - {src: disk.sh, dst: /usr/lib/muster/disk.sh}
  - {src: disk, dst: /usr/lib/muster/disk, type: tree}
  - {src: units/*, dst: /usr/lib/systemd/system/}
  - {src: 20-muster.preset, dst: /usr/lib/systemd/system-preset/}
  - {src: usr/share/man/man8/bootstrap.8.gz, dst: /usr/share/man/man8/}
  - {src: usr/share/bash-completion/completions/bootstrap, dst: /usr/share/bash-completion/completions/}
  - {src: usr/share/fish/vendor_completions.d/bootstrap.fish, dst: /usr/share/fish/vendor_completions.d/}
  - {src: usr/share/zsh/site-functions/_bootstrap, dst: /usr/share/zsh/vendor-completions/, packager: deb}
  - {src: usr/share/zsh/site-functions/_bootstrap, dst: /usr/share/zsh/site-functions/, packager: rpm}
  - {src: usr/share/doc/muster, dst: /usr/share/doc/muster-bootstrap, type: tree}
  - {src: debian/changelog.gz, dst: /usr/share/doc/muster-bootstrap/, packager: deb}
  - {src: debian/copyright, dst: /usr/share/doc/muster-bootstrap/, packager: deb}
  - {src: debian/bootstrap.lintian-overrides, dst: /usr/share/lintian/overrides/muster-bootstrap, packager: deb}
