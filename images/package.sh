#!/bin/bash
# Makes .deb and .rpm of both programs.
#
#   images/package.sh DIR ARCH...
#
# DIR has the programs as a release names them, such as bootstrap_linux_amd64, also those
# for this machine, which write the manual pages. The packages go there too.
set -euo pipefail
[ $# -gt 1 ] || { sed -n '2,/^set/{/^#/s/^# \{0,1\}//p}' "$0" >&2; exit 64; }
dir=$(realpath "$1")
shift
cd "$(dirname "$0")/.."
umask 022
stage=$(mktemp -d)
trap 'rm -rf "$stage"' EXIT

# The commit gives version and dates, so that its packages have the same bytes everywhere.
git() { command git -c safe.directory="$PWD" "$@"; }
SOURCE_DATE_EPOCH=$(git log -1 --format=%ct)
# A release may share its commit with a release candidate. Take the highest tag, as Go does.
VERSION=$(git -c versionsort.suffix=- tag --points-at HEAD --sort=v:refname --list 'v[0-9]*' | tail -n 1)
VERSION=${VERSION:-$(date -u -d "@$SOURCE_DATE_EPOCH" +0.0.0-git%Y%m%d%H%M%S)}
# Debian requires an email address, and the project has no mailbox.
MAINTAINER='The muster authors <mustermetal@users.noreply.github.com>'
export SOURCE_DATE_EPOCH VERSION MAINTAINER

echo "package: compiling nfpm from its pinned source (about a minute the first time)" >&2
env CGO_ENABLED=0 GOFLAGS= go -C images/nfpm build -o "$stage/nfpm" github.com/goreleaser/nfpm/v2/cmd/nfpm
lay() { for program in bootstrap userdata; do install -m 755 "$dir/${program}_linux_$1" "$stage/$program"; done; }
lay "$(go env GOHOSTARCH)"
DESTDIR=$stage PREFIX=/usr images/install.sh "$stage" 2>/dev/null
gzip -9n "$stage"/usr/share/man/*/*
# Not containerd.service and kubelet.service: other packages have these names. The agent writes them.
install -D -m 644 -t "$stage/units" units/muster*.service units/kubeadm-*.service
(cd "$stage/units" && printf 'disable %s\n' *) >"$stage/20-muster.preset"
cp -r images/disk.sh images/disk "$stage"
cp -r images/nfpm/debian "$stage"
# The changelog's version must be the package's, where nfpm writes v1.0.0-rc.1 as 1.0.0~rc.1.
gzip -9n >"$stage/debian/changelog.gz" <<END
muster ($(sed 's/^v//; s/-/~/' <<<"$VERSION")) unstable; urgency=medium

  * Built from commit $(git rev-parse HEAD).
    Release notes: https://github.com/mustermetal/muster/releases

 -- $MAINTAINER  $(date -u -R -d "@$SOURCE_DATE_EPOCH")
END
chmod -R u=rwX,go=rX "$stage"
# nfpm ignores SOURCE_DATE_EPOCH for the files of a tree.
find "$stage" -exec touch -d "@$SOURCE_DATE_EPOCH" {} +

nfpm=$PWD/images/nfpm
cd "$stage"
for arch; do
	lay "$arch"
	for package in bootstrap userdata; do
		for format in deb rpm; do
			ARCH=$arch ./nfpm package --config "$nfpm/$package.yaml" --packager "$format" --target "muster-${package}_linux_$arch.$format" >/dev/null
		done
	done
done
mv ./*.deb ./*.rpm "$dir" # only now, so that a run that fails leaves none
