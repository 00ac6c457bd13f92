#!/bin/bash
# Checks the Debian packages of a release with lintian. Errors fail the check;
# warnings are only printed.
#
#   images/check-packages.sh DIR
set -euo pipefail

say() { echo "check-packages: $*" >&2; }

[[ $# = 1 && $1 != -* ]] || { sed -n '2,/^set/{/^#/s/^# \{0,1\}//p}' "$0" >&2; exit 64; }
shopt -s nullglob
packages=("$1"/*.deb)
[ ${#packages[@]} -gt 0 ] || { say "$1 contains no .deb files; run make dist"; exit 66; }
command -v lintian >/dev/null || { say "lintian is not installed; run apt-get install lintian"; exit 69; }

# The user's configuration and the host's vendor profile must not change the result.
if ! lintian --no-cfg --profile debian --allow-root --tag-display-limit 0 --fail-on error "${packages[@]}"; then
	say "lintian failed; lintian-explain-tags TAG explains each error"
	exit 1
fi
say "lintian found no errors in ${#packages[@]} packages"
