#!/bin/sh
# Installs Kubernetes on a bare server. All downloads start at once, so the mirror is never
# idle, and each file is verified and then installed or imported while the others continue.
set -eu
export PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin
mkdir -p /var/cache/downloads /opt/cni/bin /usr/local/bin /usr/local/sbin
cd /var/cache/downloads

download() { # NAME URL SHA256
	curl -fsS --retry 5 -o "$1" "$2"
	echo "$3  $1" | sha256sum --check --quiet
}

program() {
	download "$@"
	case $1 in
	containerd) tar -xzf "$1" -C /usr/local ;;
	cni-plugins) tar -xzf "$1" -C /opt/cni/bin ;;
	crictl) tar -xzf "$1" -C /usr/local/bin ;;
	runc) install "$1" /usr/local/sbin ;;
	*) install "$1" /usr/local/bin ;;
	esac
	if [ "$1" = containerd ]; then
		systemctl start containerd.service
		touch containerd.started
	fi
}

archive() {
	download "$@"
	until [ -e containerd.started ]; do sleep 0.2; done
	flock import.lock ctr --namespace k8s.io images import --local "$1" >/dev/null
}

jobs=
{{- range .Programs}}
program {{.Name}} '{{.URL}}' {{.SHA256}} &
jobs="$jobs $!"
{{- end}}
{{- range .Archives}}
archive {{.Name}} '{{.URL}}' {{.SHA256}} &
jobs="$jobs $!"
{{- end}}
for job in $jobs; do wait "$job"; done
