#!/bin/sh
# muster-fetch: puts the agent in place, and nothing but the agent that fetch.env
# pins by sha256. Needs sha256sum, and curl or wget; POSIX sh.
#
# Exit status: 0 the agent is in place; 1 no mirror had it, try again (systemd
# does, with what was downloaded so far); 78 trying again cannot help.
set -eu
# URLs may hold ? and *.
set -f
umask 022
# A mirror that never ends shall not fill the disk: 256 MiB in blocks of 512 bytes.
# Without the signal the tools end with a message.
ulimit -f 524288
trap '' XFSZ

env=/etc/muster/fetch.env
dst=/usr/local/bin/bootstrap
# Beside dst, so that mv is a rename; it survives a reboot and is then resumed.
part=/usr/local/bin/.bootstrap.part

say() { echo "muster-fetch: $*" >&2; }
sum() { sha256sum <"$1" | cut -d' ' -f1; }
size() { if [ -f "$1" ]; then wc -c <"$1"; else echo 0; fi; }
# An old sync takes no files.
flush() { sync "$@" 2>/dev/null || sync; }

MUSTER_URLS='' MUSTER_SHA256_amd64='' MUSTER_SHA256_arm64=''
if ! [ -r "$env" ]; then
	say "$env is missing; user-data or the image must provide it"
	exit 78
fi
. "$env"

case $(uname -m) in
x86_64) arch=amd64 want=$MUSTER_SHA256_amd64 ;;
aarch64) arch=arm64 want=$MUSTER_SHA256_arm64 ;;
*)
	say "unsupported architecture $(uname -m); expected x86_64 or aarch64"
	exit 78
	;;
esac

# A package's agent is copied: the cluster upgrades its own, and outlives the package.
pkg=/usr/lib/muster/bootstrap
[ -x "$dst" ] || ! [ -x $pkg ] || { cp -p $pkg "$part" && flush "$part" && mv -f "$part" "$dst"; }
if [ -x "$dst" ]; then
	if [ -z "$want" ]; then
		say "using $dst from the image; the cluster file has no agent.sha256.$arch"
		exit 0
	fi
	have=$(sum "$dst")
	[ "$have" = "$want" ] && exit 0
	say "$dst has sha256 $have, but agent.sha256.$arch is $want"
fi
if [ -z "$want" ]; then
	say "no agent in the image at $dst, and no agent.sha256.$arch in the cluster file; bake it in or add agent.urls and agent.sha256"
	exit 78
fi
if [ -z "$MUSTER_URLS" ]; then
	say "no agent with that sha256 in the image, and no agent.urls in the cluster file; bake it in or add agent.urls"
	exit 78
fi

# The user-data includes fetch-proxy.sh if there is a proxy or a CA. It overrides these.
curl=curl wget=wget
remedy() { :; }
! [ -r /etc/muster/fetch-proxy.sh ] || . /etc/muster/fetch-proxy.sh

# get URL: begins or resumes $part; what the tool says is in $said.
get() {
	if command -v curl >/dev/null; then
		# A range of the compressed transfer would not continue the decompressed $part.
		case $(curl -V) in *libz*) [ -s "$part" ] || set -- --compressed "$1" ;; esac
		# Slow lines are fine, dead ones are not: under 1 kB/s for a while ends it.
		said=$($curl -fsSL -C - --connect-timeout "$wait" --speed-limit 1000 --speed-time $((wait + 7)) -o "$part" "$@" 2>&1)
	elif command -v wget >/dev/null; then
		said=$($wget -nv -c -t 1 -T "$wait" -O "$part" "$1" 2>&1)
	else
		said="neither curl nor wget is installed"
		return 1
	fi
}

# verify: installs $part if it is the agent, else says how it differs.
verify() {
	have=$(sum "$part")
	if [ "$have" != "$want" ]; then
		said="$(size "$part") bytes with sha256 $have, expected $want"
		return 1
	fi
	if ! { chmod 0755 "$part" && flush "$part" && mv -f "$part" "$dst" && flush "${dst%/*}"; }; then
		say "cannot install $dst; is the disk full or read-only?"
		exit 1
	fi
	say "installed $dst from $1"
	exit 0
}

# A mirror that is gone must not delay the next one, so the first round has a short timeout.
for wait in 3 25; do for url in $MUSTER_URLS; do
	url=$(echo "$url" | sed "s/ARCH/$arch/g")
	before=$(size "$part")
	if [ "$before" -gt 0 ]; then
		# All of it may be there: power was lost before the rename.
		[ "$(sum "$part")" = "$want" ] && verify "an earlier download"
		if get "$url"; then
			verify "$url" || true
		elif [ "$(size "$part")" -gt "$before" ]; then
			say "$url: stopped at $(size "$part") bytes: $said"
			# The next attempt goes on from there.
			continue
		fi
		# This mirror cannot resume, or what was there belongs to something else.
		say "$url: cannot resume at $before bytes ($said); starting over"
		rm -f "$part"
	fi
	if get "$url"; then
		verify "$url" || rm -f "$part"
	fi
	say "$url: $said$(remedy)"
done; done
say "no mirror has the agent with sha256 $want; retrying"
exit 1
