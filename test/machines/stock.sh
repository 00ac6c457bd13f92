#!/bin/bash
# Builds the disk for TestStockMachine: Debian 13 as an installer leaves it, with AppArmor and
# a swap file, and with nothing of muster or Kubernetes. Requires root.
#
#   stock.sh DIR     write disk.raw, vmlinuz and initrd.img to DIR
set -euo pipefail
umask 022
export PATH=$PATH:/usr/sbin:/sbin LC_ALL=C.UTF-8
out=$1 root=$1/root swap_mib=256

# iptables is here because Debian's cloud images have it. It only recommends nftables.
packages=(
	linux-image-amd64 initramfs-tools zstd systemd-sysv systemd-timesyncd systemd-resolved dbus udev kmod e2fsprogs
	cloud-init netplan.io openssh-server sudo ca-certificates curl apparmor iptables
)

mkdir -p "$out"/files/etc/{initramfs-tools/conf.d,cloud/cloud.cfg.d}
# Emulation is slow to unpack a full initramfs and to generate an RSA key. cloud-init looks for its
# seed before udev starts, so the initramfs must load the drivers for the CD drive.
echo MODULES=list >"$out/files/etc/initramfs-tools/conf.d/emulation"
printf '%s\n' virtio_pci virtio_blk ext4 ahci sr_mod isofs >"$out/files/etc/initramfs-tools/modules"
printf '%s\n' 'ssh_genkeytypes: [ed25519]' 'locale: false' >"$out/files/etc/cloud/cloud.cfg.d/90-emulation.cfg"
# shellcheck disable=SC2016 # $1 is mmdebstrap's root
FILES=$out/files mmdebstrap --quiet --mode=root --variant=minbase --format=directory --architectures=amd64 \
	--include="${packages[*]}" --essential-hook='cp -r "$FILES/." "$1"' trixie "$root"
rm -f "$root"/etc/ssh/ssh_host_* "$root/etc/hostname"
: >"$root/etc/machine-id"
ln -sf ../run/systemd/resolve/stub-resolv.conf "$root/etc/resolv.conf"

# The file's name and its line in fstab are those of curtin, the installer of MAAS and Ubuntu Server.
printf '/dev/vda / ext4 defaults 0 1\n/swap.img\tnone\tswap\tsw\t0\t0\n' >"$root/etc/fstab"
(umask 077 && fallocate -l "${swap_mib}M" "$root/swap.img")
mkswap --quiet "$root/swap.img"

cp -L "$root/vmlinuz" "$root/initrd.img" "$out"
mke2fs -q -t ext4 -b 4096 -E lazy_itable_init=0 -d "$root" "$out/disk.raw" 20G
# mke2fs turns blocks of zeros into holes, and the kernel rejects a swap file with holes.
debugfs -w -R "fallocate /swap.img 0 $((swap_mib * 256 - 1))" "$out/disk.raw"
rm -rf --one-file-system "$root" "$out/files"
