#!/bin/bash
# Checks that this machine can run test servers, before anything long is built, and reports
# all problems in one message. It tries each thing in namespaces that end with the check.
#
#   test/preflight.sh TARGET CACHE
#
# Exit codes: 0 all is well, 69 the machine lacks something, 77 not root.
set -uo pipefail
PATH=$PATH:/usr/sbin:/sbin
target=$1 cache=$2
problems=() code=69

# try PROBLEM REMEDY COMMAND... records a problem, with the last line of the command's error.
try() {
	local said
	said=$("${@:3}" 2>&1) && return
	problems+=("$1${said:+ (${said##*$'\n'})}. $2")
	return 1
}

# room DIR GIB VARIABLE checks the file system that DIR is on, or will be on.
room() {
	local dir=$1 free
	until [ -e "$dir" ]; do dir=$(dirname "$dir"); done
	free=$(df --output=avail --block-size=1M "$dir" | tail -n 1)
	free=$((free / 1024))
	((free >= $2)) || problems+=("$1 has $free GiB free and needs $2 GiB. Free up some space, or set $3 to a directory on another disk.")
}

# The first run also fills Go's caches, which are usually on the same disk.
if compgen -G "$cache/server-*" >/dev/null; then
	room "$cache" 4 MUSTER_CACHE
else
	room "$cache" 12 MUSTER_CACHE
	room "$(go env GOCACHE)" 5 GOCACHE
fi
memory=$(awk '$1 == "MemTotal:" { print int($2 / 2^20 + 0.5) }' /proc/meminfo)
((memory >= 6)) || problems+=("This machine has $memory GiB of memory, but five servers need 6 GiB. Use a larger machine.")

if [ "$(id -u)" != 0 ]; then
	code=77
	problems+=("Only root can create the servers' namespaces, mounts and cgroups. Run: sudo make $target")
else
	privileged="Use a virtual machine, or a container with --privileged."
	# Containers share this kernel and cannot load modules. A module may also be built in,
	# so the checks below decide.
	modprobe --quiet --all loop overlay veth bridge br_netfilter vxlan nf_tables 2>/dev/null
	if try "Cannot create namespaces" "$privileged" unshare --mount --net --pid --fork --ipc --uts --cgroup true &&
		try "Cannot create the cache directory" "Set MUSTER_CACHE to another directory." mkdir -p "$cache"; then
		dir=$(mktemp -d "$cache/.preflight-XXXXXX")
		mkdir "$dir"/{lower,upper,work,merged}
		try "Cannot mount an overlay file system in $cache" "Set MUSTER_CACHE to a directory on ext4 or XFS." \
			unshare --mount mount -t overlay -o "lowerdir=$dir/lower,upperdir=$dir/upper,workdir=$dir/work" overlay "$dir/merged"
		truncate --size 1M "$dir/disk"
		# shellcheck disable=SC2016 # expanded by the inner shell
		try "No loop device is available for the servers' disks" "Run modprobe loop on the host. $privileged" \
			sh -c 'device=$(losetup --find --show "$1") && losetup --detach "$device"' sh "$dir/disk"
		rm -rf "$dir"
		if command -v ip >/dev/null; then
			for link in veth bridge "vxlan id 1 dstport 8472"; do
				# shellcheck disable=SC2086 # the type has arguments
				try "The kernel does not support ${link%% *} interfaces" "Run modprobe ${link%% *} on the host." unshare --net ip link add probe type $link
			done
		fi
		try "The kernel does not filter bridged packets, which flannel requires" "Run modprobe br_netfilter on the host." \
			unshare --net test -e /proc/sys/net/bridge/bridge-nf-call-iptables
	fi
	cgroup=$(awk '$3 == "cgroup2" && $2 ~ "^/sys/fs/cgroup" { print $2; exit }' /proc/self/mounts)
	if [ -z "$cgroup" ]; then
		problems+=("cgroup2 is not mounted under /sys/fs/cgroup. Run: mkdir /sys/fs/cgroup/unified && mount -t cgroup2 cgroup2 /sys/fs/cgroup/unified")
	elif try "Cannot create cgroups in $cgroup" "$privileged" mkdir "$cgroup/muster-preflight-$$"; then
		try "The kernel does not support cgroup.kill, which is required to power off servers" "Use Linux 5.14 or newer." test -e "$cgroup/muster-preflight-$$/cgroup.kill"
		rmdir "$cgroup/muster-preflight-$$"
	fi
fi

((${#problems[@]} > 0)) || exit 0
echo "make $target: the test servers cannot run, so nothing was built:" >&2
printf '  - %s\n' "${problems[@]}" >&2
exit $code
