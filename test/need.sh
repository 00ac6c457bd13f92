#!/bin/bash
# Installs the Debian packages that a make target lacks, and says which and why.
# It looks for the commands themselves, so a machine that has them is not touched.
#
#   test/need.sh build|test|e2e|pages|dist|packages|emulation|machines|arm64
# shellcheck disable=SC2034 # the argument selects a table by its name
set -euo pipefail

PATH=$PATH:/usr/sbin:/sbin

# What to look for (a command, or a file when it begins with /), the package that
# has it, and what it is for.
build='
make                      make                   runs all this
gcc                       gcc                    links the agent against dqlite
mmdebstrap                mmdebstrap             unpacks the static libraries of Debian 13
/usr/share/keyrings/debian-archive-trixie-stable.gpg debian-archive-keyring verifies them'
test="$build
/usr/include/stdlib.h     libc6-dev              the race detector is linked with the C library
ip                        iproute2               tests make network namespaces
bird                      bird2                  tests let a real router take our routes
/usr/lib/frr/bgpd         frr                    and a router of another make
nft                       nftables               tests let packets through a real firewall
openssl                   openssl                tests compare certificates with another implementation
curl                      curl                   tests run the fetch script with it
wget                      wget                   and with it
systemd-analyze           systemd                tests verify the units
cloud-init                cloud-init             tests check user-data against its schema, and run it
shellcheck                shellcheck             tests check user-data that is a script
zsh                       zsh                    tests read the completion for it
fish                      fish                   and let it complete
mandoc                    mandoc                 tests check the manual page
swtpm                     swtpm                  tests challenge a TPM
xorriso                   xorriso                tests write a NoCloud disk
unshare                   util-linux             tests run in namespaces of their own"
e2e="$build
nft                       nftables               the routers count and drop packets
ip                        iproute2               servers hang on network namespaces
bird                      bird2                  the top-of-rack routers
systemd-nspawn            systemd-container      the servers
mkfs.ext4                 e2fsprogs              their disks
swtpm                     swtpm                  their TPMs
mount                     mount                  their disks
unshare                   util-linux             their namespaces"

pages="
chromium                  chromium               tests look at the report in a browser
/usr/share/fonts/truetype/dejavu/DejaVuSans.ttf fonts-dejavu-core which needs a font
promtool                  prometheus             tests check metrics, alert rules and the dashboard"

case $(uname -m) in
aarch64) cross=x86-64 compiler=x86_64-linux-gnu-gcc ;;
*) cross=aarch64 compiler=aarch64-linux-gnu-gcc ;;
esac
dist="$build
$compiler gcc-$cross-linux-gnu links the agent for the other architecture
git                       git                    the release names its commit"
packages="
lintian                   lintian                checks the .deb files"
emulation="$dist
qemu-aarch64-static       qemu-user-static       runs the agent for arm64"
machines="$e2e
/usr/share/ovmf/OVMF.fd   ovmf                   the machines' UEFI
qemu-img                  qemu-utils             their disks
sfdisk                    fdisk                  their disks
mkfs.vfat                 dosfstools             their disks
mcopy                     mtools                 their disks
zstd                      zstd                   their disks
xorriso                   xorriso                their config drives
dnsmasq                   dnsmasq-base           one boots from the network
/usr/share/doc/libfaketime libfaketime           slows their clocks
ssh                       openssh-client         tests log in"
arm64="$machines
arch-test                 arch-test              mmdebstrap asks it whether programs for arm64 run
qemu-system-aarch64       qemu-system-arm        the machine
/usr/share/qemu-efi-aarch64/QEMU_EFI.fd qemu-efi-aarch64 its UEFI
/usr/lib/ipxe/qemu/efi-virtio.rom ipxe-qemu      its network card"

case ${1:-} in
build | test | e2e | pages | dist | packages | emulation | machines | arm64) table=${!1} ;;
*) echo "usage: test/need.sh build|test|e2e|pages|dist|packages|emulation|machines|arm64" >&2; exit 64 ;;
esac

missing=()
while read -r what package why; do
	[ -n "$what" ] || continue
	case $what in
	/*) [ ! -e "$what" ] || continue ;;
	*) ! command -v "$what" >/dev/null || continue ;;
	esac
	echo "make: $package is missing ($why); installing it" >&2
	missing+=("$package")
done <<<"$table"
[ ${#missing[@]} -gt 0 ] || exit 0

if ! command -v apt-get >/dev/null; then
	echo "make: there is no apt-get here; install what provides: ${missing[*]}" >&2
	exit 69
fi
as_root=()
if [ "$(id -u)" != 0 ]; then
	if ! command -v sudo >/dev/null; then
		echo "make: installing packages needs root, and there is no sudo; as root: apt-get install ${missing[*]}" >&2
		exit 77
	fi
	as_root=(sudo)
fi
has() { case " ${missing[*]} " in *" $1 "*) return 0 ;; esac; return 1; }
if has cloud-init && [ ! -e /etc/cloud/cloud-init.disabled ]; then
	echo "make: writing /etc/cloud/cloud-init.disabled, so that cloud-init never acts on this machine" >&2
	"${as_root[@]}" mkdir -p /etc/cloud
	"${as_root[@]}" touch /etc/cloud/cloud-init.disabled
fi
log=$(mktemp)
trap 'rm -f "$log"' EXIT
# A machine that has just booted may be installing its updates: wait for it, 10 minutes
# at most. apt itself waits for the lock of dpkg, not for that of the package lists.
apt() { "${as_root[@]}" env DEBIAN_FRONTEND=noninteractive apt-get -o DPkg::Lock::Timeout=600 -qq "$@"; }
install() {
	local tries=120
	until apt update; do
		if ! tail -n 2 "$log" | grep -q 'lock' || ((--tries == 0)); then return 1; fi
		((tries < 119)) || echo "make: another program is installing packages; waiting for it" >&3
		sleep 5
	done
	apt install -y --no-install-recommends "${missing[@]}"
}
if ! install 3>&2 >"$log" 2>&1; then
	tail -n 20 "$log" >&2
	echo "make: apt-get install ${missing[*]} failed; its last lines stand above" >&2
	exit 69
fi
for service in bird2:bird.service frr:frr.service prometheus:prometheus.service; do
	if has "${service%:*}" && [ -d /run/systemd/system ]; then
		echo "make: stopping and disabling ${service#*:}, which the package started; tests start their own" >&2
		"${as_root[@]}" systemctl disable --quiet --now "${service#*:}"
	fi
done
