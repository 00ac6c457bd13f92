#!/bin/bash
# Runs a command as root in a Debian 12 container with Go, on a GitHub-hosted runner.
# The runner's own Ubuntu has other package names and an older Debian keyring.
#
#   .github/in-debian.sh COMMAND [ARG...]
set -euo pipefail
cd "$(dirname "$0")/.."

if [ "${RUNNER_ENVIRONMENT:-}" != github-hosted ]; then
	echo "in-debian: this is not a GitHub-hosted runner. The script deletes SDKs and disables swap, so it refuses to run here. On Debian 12, run the command directly." >&2
	exit 69
fi

# A runner guarantees only 14 GB of free disk space.
sudo rm -rf /usr/local/.ghcup /usr/local/lib/android /usr/share/dotnet /usr/share/swift
# The test servers share this kernel. Their kubelets refuse swap, and they cannot load modules.
sudo swapoff --all
sudo modprobe --all br_netfilter loop overlay vxlan

options=(
	--rm --privileged
	# Test servers outlive the process that starts them, so PID 1 must reap orphans.
	--init
	# Controllers cannot be delegated from a cgroup that has processes, as the root
	# of a private cgroup namespace does.
	--cgroupns host
	# Docker's copy of /dev lacks the loop devices that are created later.
	--volume /dev:/dev
	# The container's root is an overlay, which cannot be the upper layer of another.
	--volume /root/.cache --volume /tmp --volume /var/tmp
	--tmpfs /run:exec
	--volume "$PWD:/src" --workdir /src
)
# The checkout belongs to the runner's user. Unless git trusts it, builds lose their commit.
exec docker run "${options[@]}" golang:1.26-bookworm \
	sh -c 'git config --system safe.directory /src && exec "$@"' sh "$@"
