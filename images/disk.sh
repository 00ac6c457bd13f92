#!/bin/bash
# Builds a bootable server image: Debian with a kernel, cloud-init, the agent, and every
# artifact in a lock file. Requires root.
#
#   disk.sh [flags] DIR     write the image files to DIR
#
#   --lock FILE       the lock file; --from DIR reads its files from a directory
#   --unpack          install the pinned binaries and import the images now, not at first boot
#   --formats LIST    any of raw (GPT; UEFI and BIOS), qcow2, tar, ipxe; default: all
#   --suite NAME      bookworm, or trixie (default)
#   --arch NAME       amd64 or arm64; default: this machine's. Cross-building requires --agent
#                     and the qemu-user-static and arch-test packages
#   --agent FILE      the bootstrap binary to install; default: the one used for baking
#   --user-data DIR   output of userdata render --format dir; puts the cluster secret in the image
#   --packages LIST   additional Debian packages, such as firmware-bnx2x,mdadm
#   --overlay DIR     files to copy over the root file system
#   --cmdline TEXT    additional kernel arguments
#   --debian FILE     cache the installed packages in this tar file, and reuse it if it exists
#
# Example:
#   userdata lock --images && sudo images/disk.sh --lock cluster.lock.yaml out
#
# Exit codes: 0 success, 64 usage error, 69 a required program is missing, 77 not root;
# otherwise the exit code of the failed step.
set -euo pipefail
umask 022
here=$(dirname "$(readlink -f "$0")")
export PATH=$PATH:/usr/sbin:/sbin LC_ALL=C.UTF-8
# The date of every file. A constant, so that the same input gives the same root.
export SOURCE_DATE_EPOCH=${SOURCE_DATE_EPOCH:-1767225600}

say() { echo "disk: $*" >&2; }
die() { say "$2"; exit "$1"; }
usage() { sed -n '2,/^set/{/^#/s/^# \{0,1\}//p}' "$0"; }
wants() { [[ ,$formats, == *,$1,* ]]; }

suite=trixie arch=amd64 formats=raw,qcow2,tar,ipxe
[ "$(uname -m)" != aarch64 ] || arch=arm64
lock='' from='' agent='' user_data='' packages='' overlay='' cmdline='' debian='' out='' unpack=''
while [ $# -gt 0 ]; do
	case $1 in
	-h | --help) usage; exit ;;
	--unpack) unpack=yes ;;
	--*=*) set -- "" "${1%%=*}" "${1#*=}" "${@:2}" ;;
	--lock | --from | --formats | --suite | --arch | --agent | --user-data | --packages | --overlay | --cmdline | --debian)
		[ $# -gt 1 ] || die 64 "$1 requires a value; see --help"
		name=${1#--}
		printf -v "${name/-/_}" %s "$2"
		shift
		;;
	-*) die 64 "unknown flag $1; see --help" ;;
	*) [ -z "$out" ] || die 64 "expected one output directory, got $out and $1"; out=$1 ;;
	esac
	shift
done
[ -n "$out" ] || die 64 "an output directory is required; see --help"
[[ $formats =~ ^(raw|qcow2|tar|ipxe)(,(raw|qcow2|tar|ipxe))*$ ]] || die 64 "--formats $formats: expected one or more of raw,qcow2,tar,ipxe"
[[ $suite =~ ^(bookworm|trixie)$ ]] || die 64 "--suite $suite: expected bookworm or trixie"
case $arch in
amd64) serial=ttyS0 efi=x86_64-efi loader=BOOTX64.EFI ;;
arm64) serial=ttyAMA0 efi=arm64-efi loader=BOOTAA64.EFI ;;
*) die 64 "--arch $arch: expected amd64 or arm64" ;;
esac
for name in lock from agent user_data overlay; do
	[ -z "${!name}" ] || [ -e "${!name}" ] || die 64 "--${name/_/-}: ${!name} does not exist"
done
[ -z "$unpack" ] || [ -n "$lock" ] || die 64 "--unpack requires --lock FILE"
[ "$(id -u)" = 0 ] || die 77 "root is required to set file ownership in the image; run with sudo"
needs=(mmdebstrap:mmdebstrap mke2fs:e2fsprogs sfdisk:fdisk mkfs.vfat:dosfstools mcopy:mtools)
! wants qcow2 || needs+=(qemu-img:qemu-utils)
! wants ipxe || needs+=(zstd:zstd)
missing=$(for need in "${needs[@]}"; do command -v "${need%:*}" >/dev/null || printf ' %s' "${need#*:}"; done)
[ -z "$missing" ] || die 69 "required programs are missing; run apt-get install$missing"
# Beside this script in the package, in bin/ of a clone.
bootstrap=$(PATH=$here:$here/../bin:$PATH command -v bootstrap) || die 69 "bootstrap not found; run make build"
cmdline="root=LABEL=muster-root ro console=tty0 console=$serial,115200${cmdline:+ $cmdline}"

list=(
	"linux-image-$arch" initramfs-tools busybox zstd "grub-efi-$arch-bin"
	systemd-sysv systemd-timesyncd systemd-resolved dbus udev kmod netbase procps e2fsprogs
	cloud-init cloud-guest-utils fdisk netplan.io openssh-server sudo ca-certificates curl less iputils-ping
	iproute2 iptables conntrack ethtool socat
)
[ "$arch" != amd64 ] || list+=(grub-pc-bin)

# recipe prints what the installed packages depend on, but for Debian's archive.
recipe() { echo "$suite ${list[*]} $packages $(find "$here/disk" -type f -print0 | sort -z | xargs -0 cat | sha256sum)"; }

# install_debian writes the packages into the tar $1.
install_debian() {
	say "installing Debian $suite for $arch (this takes a few minutes)"
	# shellcheck disable=SC2016 # $1 is mmdebstrap's root
	FILES=$here/disk RECIPE=$(recipe) mmdebstrap --quiet --mode=root --variant=minbase --format=tar --architectures="$arch" \
		--components=main,non-free-firmware --include="${list[*]} $packages" \
		--essential-hook='cp -r "$FILES/." "$1"' \
		--customize-hook='rm -f "$1"/etc/ssh/ssh_host_* "$1/etc/hostname" && echo "$RECIPE" >"$1/etc/muster-recipe"' \
		"$suite" "$1.part"
	mv "$1.part" "$1"
}

# make_grub makes the loaders from the root's own GRUB. They read /boot/grub/grub.cfg, which
# names Debian's links to the newest kernel: an update of that needs nothing more.
make_grub() {
	mkdir -p "$root/boot/grub"
	cat >"$root/boot/grub/early.cfg" <<-'END'
		search.fs_label muster-root root
		set prefix=($root)/boot/grub
	END
	cat >"$root/boot/grub/grub.cfg" <<-END
		if [ "\$grub_platform" = pc ]; then
		  if serial --speed=115200; then terminal_input --append serial; terminal_output --append serial; fi
		fi
		set timeout=1
		menuentry "Debian" { linux /vmlinuz $cmdline; initrd /initrd.img; }
		menuentry "Debian (previous kernel)" { linux /vmlinuz.old $cmdline; initrd /initrd.img.old; }
	END
	local make=(chroot "$root" grub-mkimage -c /boot/grub/early.cfg -p /boot/grub part_gpt ext2 search normal test linux gzio)
	"${make[@]}" -O "$efi" -o "/boot/grub/$loader" all_video
	[ "$arch" != amd64 ] || "${make[@]}" -O i386-pc -o /boot/grub/core.img biosdisk serial
}

make_root() {
	debian=${debian:-$work/debian.tar}
	[ -e "$debian" ] || install_debian "$debian"
	say "baking"
	mkdir "$root"
	tar -C "$root" --numeric-owner --xattrs --xattrs-include='*' -xf "$debian"
	grep -qsxF "$(recipe)" "$root/etc/muster-recipe" || die 64 "$debian was built with a different --suite, --arch, --packages or version of this script; remove it, or specify another file"
	# Empty, not "uninitialized": systemd-firstboot would ask questions on the console.
	: >"$root/etc/machine-id"
	ln -sf ../run/systemd/resolve/stub-resolv.conf "$root/etc/resolv.conf"
	echo 'LABEL=muster-root / ext4 errors=remount-ro 0 1' >"$root/etc/fstab"
	make_grub
	if [ -n "$user_data" ]; then
		# cloud-init has nothing to look for, but still asks DHCP, grows the root and makes host keys.
		echo 'datasource_list: [None]' >"$root/etc/cloud/cloud.cfg.d/90-baked.cfg"
	fi
	[ -z "$overlay" ] || tar -C "$overlay" -cf - . | tar -C "$root" --no-same-owner --no-overwrite-dir --keep-directory-symlink -xpf -
	"$bootstrap" bake --root "$root" --clean ${agent:+--agent "$agent"} ${lock:+--lock "$lock"} ${from:+--from "$from"} ${user_data:+--user-data "$user_data"} >/dev/null
	find "$root" -exec touch --no-dereference --date="@$SOURCE_DATE_EPOCH" {} +
	[ -z "$unpack" ] || unpack_artifacts
	"$bootstrap" bake --root "$root" --verify ${lock:+--lock "$lock"} >&2
}

# artifacts prints the name and the file of each that was baked.
artifacts() {
	local file
	for file in "$root"/usr/local/share/muster/artifacts/*; do
		[ ! -e "$file" ] || awk -v sum="${file##*/}" -v file="$file" '$2 == "name:" { name = $3 } index($0, sum) { print name, file; exit }' "$lock"
	done
}

# unpack_artifacts does what the agent would, and tells it so in installed.json (docs/formats.md).
unpack_artifacts() {
	say "unpacking"
	local name file done='' archives=() to=$root/usr/local
	mkdir -p "$root/opt/cni/bin" "$root/var/lib/muster/artifacts"
	chmod -R 700 "$root/var/lib/muster"
	while read -r name file; do
		case $name in
		kubeadm | kubectl | kubelet) chmod 755 "$file" && ln -f "$file" "$to/bin/$name" ;;
		runc) chmod 755 "$file" && ln -f "$file" "$to/sbin/$name" ;;
		containerd) tar -C "$to" --no-same-owner -xzf "$file" bin/containerd bin/containerd-shim-runc-v2 bin/ctr ;;
		crictl) tar -C "$to/bin" --no-same-owner -xzf "$file" crictl ;;
		cni-plugins) tar -C "$root/opt/cni/bin" --no-same-owner -xzf "$file" ;;
		images-*) archives+=("${file#"$root"}") ;;
		*) continue ;;
		esac
		done+=",\"$name\":\"${file##*/}\""
	done < <(artifacts)
	echo "{\"version\":1,\"artefacts\":{${done#,}}}" >"$root/var/lib/muster/artifacts/installed.json"
	# The image's own containerd, in namespaces that take its mounts and processes with them.
	# shellcheck disable=SC2016 # for the inner shell
	unshare --mount --net --pid --fork --kill-child --root="$root" --mount-proc /bin/sh -ec '
		mount -t tmpfs run /run && mount -t tmpfs tmp /tmp
		printf "version = 3\ndisabled_plugins = [\"io.containerd.cri.v1.runtime\", \"io.containerd.cri.v1.images\", \"io.containerd.grpc.v1.cri\"]\n" >/run/config.toml
		containerd --config /run/config.toml --log-level error &
		until [ -S /run/containerd/containerd.sock ]; do kill -0 $! && sleep 0.1 || exit 1; done
		for archive; do ctr --namespace k8s.io images import --local --discard-unpacked-layers "$archive"; done
		kill $! && wait
		rm -f /var/lib/containerd/io.containerd.grpc.v1.introspection/uuid' unpack "${archives[@]}" >"$work/unpack.log" 2>&1 ||
		die 1 "cannot import the container images: $(tail -n 5 "$work/unpack.log")"
}

# make_raw lays out, in MiB: 1 the table, 1 GRUB for BIOS, 62 for UEFI, the root, 1 the table's copy.
make_raw() {
	say "writing the disk"
	local size id=6d757374-6572-4000-8000-00000000000
	size=$(($(du -sm "$root" | cut -f1) * 11 / 10 + 256))
	truncate -s "$((64 + size + 1))M" "$raw"
	sfdisk --quiet "$raw" <<-END
		label: gpt
		label-id: ${id}0
		start=1MiB, size=1MiB, uuid=${id}1, type=21686148-6449-6E6F-744E-656564454649
		start=2MiB, size=62MiB, uuid=${id}2, type=uefi
		start=64MiB, size=${size}MiB, uuid=${id}3, type=linux
	END
	mkfs.vfat --invariant -F 32 -s 1 -n EFI -C "$work/esp" $((62 * 1024)) >/dev/null
	mmd -i "$work/esp" ::EFI ::EFI/BOOT
	mcopy -i "$work/esp" "$root/boot/grub/$loader" ::EFI/BOOT/
	put $((2 << 20)) <"$work/esp"
	# With the inodes and the journal of a large disk, which it will grow to.
	E2FSPROGS_FAKE_TIME=$SOURCE_DATE_EPOCH mke2fs -q -t ext4 -T default -J size=128 -L muster-root -U "${id}4" \
		-E "offset=$((64 << 20)),hash_seed=${id}5,nodiscard" -d "$root" "$raw" "${size}M"
	[ "$arch" = amd64 ] || return 0
	# What grub-install does: the first sector learns that GRUB begins at sector 2048, and
	# that sector that the rest follows at 2049.
	head -c 440 "$root/usr/lib/grub/i386-pc/boot.img" | put 0
	printf '\x00\x08\0\0\0\0\0\0' | put 92
	put $((1 << 20)) <"$root/boot/grub/core.img"
	printf '\x01\x08\0\0\0\0\0\0' | put $(((1 << 20) + 500))
}

# put writes standard input into the disk at a byte.
put() { dd of="$raw" bs=1M seek="$1" oflag=seek_bytes conv=notrunc status=none; }

make_ipxe() {
	zstd -q -T0 -f "$raw" -o "$made/disk.raw.zst"
	cp -L "$root/vmlinuz" "$root/initrd.img" "$made"
	cat >"$made/boot.ipxe" <<-END
		#!ipxe
		# Writes disk.raw.zst to an empty disk, and boots it. Serve this directory over HTTP. Before
		# chaining to this script, set muster-url to the directory's URL, and set muster-disk.
		isset \${muster-url} || set muster-url http://\${next-server}
		kernel \${muster-url}/vmlinuz initrd=initrd.img $cmdline BOOTIF=01-\${netX/mac:hexhyp} muster.image=\${muster-url}/disk.raw.zst muster.sha256=$(sha256sum <"$made/disk.raw.zst" | cut -d' ' -f1) muster.disk=\${muster-disk} \${muster-args}
		initrd \${muster-url}/initrd.img
		boot
	END
}

# sizes prints what is installed, and its ten largest parts: packages, the agent, and pinned files.
sizes() {
	{
		awk '/^Package:/ { name = $2 } /^Installed-Size:/ { print $2 * 1024, name }' "$root/var/lib/dpkg/status"
		stat -L -c '%s initrd' "$root/initrd.img"
		stat -c '%s bootstrap' "$root/usr/local/bin/bootstrap"
		artifacts | while read -r name file; do stat -c "%s $name" "$file"; done
		[ -z "$unpack" ] || echo "$(du -sb "$root/var/lib/containerd" | cut -f1) /var/lib/containerd"
	} | sort -rn | awk -v all="$(du -sb "$root" | cut -f1)" 'NR == 1 { printf "%5d MB installed\n", all / 1e6 } NR <= 10 { printf "%5d MB %s\n", $1 / 1e6, $2 }'
}

mkdir -p "$out"
work=$(mktemp -d "$out/.disk-XXXXXX")
trap 'rm -rf --one-file-system "$work"' EXIT
root=$work/root raw=$work/disk.raw made=$work/made
mkdir "$made"
make_root
[ "$formats" = tar ] || make_raw
! wants tar || tar -C "$root" --numeric-owner --xattrs --sort=name --pax-option=exthdr.name=%d/PaxHeaders/%f,delete=atime,delete=ctime -cf "$made/root.tar" .
! wants qcow2 || qemu-img convert -f raw -O qcow2 "$raw" "$made/disk.qcow2"
! wants ipxe || make_ipxe
! wants raw || mv "$raw" "$made/disk.raw"
[ -z "$user_data" ] || find "$made" \( -name 'disk.*' -o -name root.tar \) -exec chmod 600 {} +
mv "$made"/* "$out"
sizes
say "done in $SECONDS s: $out"
