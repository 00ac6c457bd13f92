# images/package.sh lays out what src names.
name: muster-userdata
arch: ${ARCH}
version: ${VERSION}
section: admin
maintainer: ${MAINTAINER}
homepage: https://github.com/mustermetal/muster
license: Apache-2.0
description: |-
  generates user-data that turns bare-metal servers into a Kubernetes cluster
  It validates a cluster file, pins the artifacts that servers install, and
  renders user-data for cloud-init or Ignition.
suggests: [muster-bootstrap] # the agent for spec.agent.from: local
deb: {fields: {Source: muster}}
rpm: {buildhost: muster}
contents:
  - {src: userdata, dst: /usr/bin/userdata}
  - {src: usr/share/man/man1/userdata.1.gz, dst: /usr/share/man/man1/}
  - {src: usr/share/bash-completion/completions/userdata, dst: /usr/share/bash-completion/completions/}
  - {src: usr/share/fish/vendor_completions.d/userdata.fish, dst: /usr/share/fish/vendor_completions.d/}
  - {src: usr/share/zsh/site-functions/_userdata, dst: /usr/share/zsh/vendor-completions/, packager: deb}
  - {src: usr/share/zsh/site-functions/_userdata, dst: /usr/share/zsh/site-functions/, packager: rpm}
  - {src: usr/share/doc/muster, dst: /usr/share/doc/muster-userdata, type: tree}
  - {src: debian/changelog.gz, dst: /usr/share/doc/muster-userdata/, packager: deb}
  - {src: debian/copyright, dst: /usr/share/doc/muster-userdata/, packager: deb}
  - {src: debian/userdata.lintian-overrides, dst: /usr/share/lintian/overrides/muster-userdata, packager: deb}
