#!/bin/bash
# Installs the Debian packages that a make target lacks, and says which and why.
# It looks for the commands themselves, so a machine that has them is not touched.
#
#   test/need.sh build|test|e2e|bench|pages|dist|packages|emulation|machines|arm64
# shellcheck disable=SC2034 # the argument selects a table by its name
set -euo pipefail

PATH=$PATH:/usr/sbin:/sbin

# What to look for (a command, or a file when it begins with /), the package that
# has it, and what it is for.
build='
make                      make                   runs the build
gcc                       gcc                    links the agent against dqlite
mmdebstrap                mmdebstrap             unpacks the Debian 13 static libraries
/usr/share/keyrings/debian-archive-trixie-stable.gpg debian-archive-keyring verifies the Debian 13 packages'
test="$build
/usr/include/stdlib.h     libc6-dev              the race detector links against the C library
ip                        iproute2               tests create network namespaces
bird                      bird2                  tests announce routes to a BIRD router
/usr/lib/frr/bgpd         frr                    tests announce routes to an FRR router
nft                       nftables               tests send packets through a real firewall
iptables                  iptables               tests run the start hook of flannel against a DROP policy
ethtool                   ethtool                tests switch off checksum offload
openssl                   openssl                tests compare certificates with another implementation
curl                      curl                   tests run the fetch script with curl
wget                      wget                   tests run the fetch script with wget
tinyproxy                 tinyproxy-bin          tests download through a real proxy
systemd-analyze           systemd                tests verify the systemd units
cloud-init                cloud-init             tests validate and run user-data
shellcheck                shellcheck             tests lint user-data in script format
zsh                       zsh                    tests check the zsh completion script
fish                      fish                   tests run the fish completion script
tcsh                      tcsh                   tests log in with csh as the login shell
ssh                       openssh-client         tests run userdata over SSH
sshd                      openssh-server         tests log in to a real sshd
sudo                      sudo                   tests log in as a user other than root
mandoc                    mandoc                 tests check the manual page
swtpm                     swtpm                  tests use a software TPM
xorriso                   xorriso                tests write a NoCloud disk
unshare                   util-linux             tests run in separate namespaces"
e2e="$build
/usr/include/seccomp.h    libseccomp-dev         compiles runc for the test servers
nft                       nftables               counts and drops packets on the test routers
ip                        iproute2               connects the test servers through network namespaces
bird                      bird2                  runs the top-of-rack routers
systemd-nspawn            systemd-container      runs the test servers
ssh                       openssh-client         logs in to the test servers
curl                      curl                   calls the web server in the demo
tinyproxy                 tinyproxy-bin          runs the proxy of the test servers
mkfs.ext4                 e2fsprogs              formats the test server disks
swtpm                     swtpm                  emulates TPMs for the test servers
mount                     mount                  mounts the test server disks
unshare                   util-linux             creates namespaces for the test servers"
bench="$e2e
keepalived                keepalived             is a peer in the failover benchmark"

pages="
chromium                  chromium               tests render the report in a browser
/usr/share/fonts/truetype/dejavu/DejaVuSans.ttf fonts-dejavu-core provides a font for Chromium
promtool                  prometheus             tests check metrics, alert rules and the dashboard"

case $(uname -m) in
aarch64) cross=x86-64 compiler=x86_64-linux-gnu-gcc ;;
*) cross=aarch64 compiler=aarch64-linux-gnu-gcc ;;
esac
dist="$build
$compiler gcc-$cross-linux-gnu links the agent for the other architecture
git                       git                    records the commit in the release"
packages="
lintian                   lintian                checks the .deb files"
emulation="$dist
qemu-aarch64-static       qemu-user-static       runs the arm64 agent"
machines="$e2e
/usr/share/ovmf/OVMF.fd   ovmf                   provides UEFI firmware for the VMs
qemu-img                  qemu-utils             creates VM disk images
sfdisk                    fdisk                  partitions VM disks
mkfs.vfat                 dosfstools             creates FAT file systems for the VMs
mcopy                     mtools                 copies files to FAT file systems
zstd                      zstd                   compresses VM disk images
xorriso                   xorriso                creates config drives for the VMs
dnsmasq                   dnsmasq-base           boots a VM from the network
/usr/share/doc/libfaketime libfaketime           slows the VM clocks
ssh                       openssh-client         tests log in to the VMs"
arm64="$machines
arch-test                 arch-test              lets mmdebstrap check that arm64 binaries can run
qemu-system-aarch64       qemu-system-arm        runs the arm64 VM
/usr/share/qemu-efi-aarch64/QEMU_EFI.fd qemu-efi-aarch64 provides UEFI firmware for the arm64 VM
/usr/lib/ipxe/qemu/efi-virtio.rom ipxe-qemu      provides the network card ROM for the arm64 VM"

case ${1:-} in
build | test | e2e | bench | pages | dist | packages | emulation | machines | arm64) table=${!1} ;;
*) echo "usage: test/need.sh build|test|e2e|bench|pages|dist|packages|emulation|machines|arm64" >&2; exit 64 ;;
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
	echo "make: apt-get not found; install the equivalents of these Debian packages: ${missing[*]}" >&2
	exit 69
fi
as_root=()
if [ "$(id -u)" != 0 ]; then
	if ! command -v sudo >/dev/null; then
		echo "make: installing packages requires root, and sudo was not found; run as root: apt-get install ${missing[*]}" >&2
		exit 77
	fi
	as_root=(sudo)
fi
has() { case " ${missing[*]} " in *" $1 "*) return 0 ;; esac; return 1; }
if has cloud-init && [ ! -e /etc/cloud/cloud-init.disabled ]; then
	echo "make: writing /etc/cloud/cloud-init.disabled to prevent cloud-init from running on this machine" >&2
	"${as_root[@]}" mkdir -p /etc/cloud
	"${as_root[@]}" touch /etc/cloud/cloud-init.disabled
fi
if has openssh-server; then
	echo "make: writing /etc/ssh/sshd_not_to_be_run to prevent sshd from listening on this machine" >&2
	"${as_root[@]}" mkdir -p /etc/ssh
	"${as_root[@]}" touch /etc/ssh/sshd_not_to_be_run
fi
options=()
if has keepalived; then
	echo "make: leaving out keepalived's service, which the package would enable; to add it, run: apt-get reinstall -o DPkg::Options::=--force-confmiss keepalived" >&2
	options=(-o 'DPkg::Options::=--path-exclude=*/keepalived.service' -o DPkg::Options::=--path-exclude=/etc/init.d/keepalived)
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
		((tries < 119)) || echo "make: another program is installing packages; waiting for it to finish" >&3
		sleep 5
	done
	apt install -y --no-install-recommends "${options[@]}" "${missing[@]}"
}
if ! install 3>&2 >"$log" 2>&1; then
	tail -n 20 "$log" >&2
	echo "make: apt-get install ${missing[*]} failed; see the output above" >&2
	exit 69
fi
for service in bird2:bird.service frr:frr.service prometheus:prometheus.service; do
	if has "${service%:*}" && [ -d /run/systemd/system ]; then
		echo "make: stopping and disabling ${service#*:}, which the package started; the tests run their own instance" >&2
		"${as_root[@]}" systemctl disable --quiet --now "${service#*:}"
	fi
done
