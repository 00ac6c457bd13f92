#!/bin/sh
# Adds SSH keys where neither cloud-init nor Ignition does. The script removes itself, so a key
# that an operator deletes later is not added again. KEYS is replaced when rendering.
set -eu
# The default user of a cloud or installer image is its first regular account. An image without
# one is accessed as root.
uid=0 gid=0 home=/root
while IFS=: read -r _ _ u g _ h shell; do
	case $shell in */nologin | */false) continue ;; esac
	if [ "$u" -ge 1000 ] 2>/dev/null && [ "$u" -lt 60000 ] && [ -d "$h" ]; then
		uid=$u gid=$g home=$h
		break
	fi
done </etc/passwd
# Writing as that user sets the owner that sshd requires, and prevents a link in the home
# directory from redirecting a write by root.
setpriv --reuid "$uid" --regid "$gid" --clear-groups sh -euc '
	umask 077
	mkdir -p "$1"
	file=$1/authorized_keys
	touch "$file"
	[ -z "$(tail -c 1 "$file")" ] || echo >>"$file"
	while IFS= read -r key; do
		grep -qxF -e "$key" "$file" || printf "%s\n" "$key" >>"$file"
	done
' sh "$home/.ssh" <<'END'
KEYS
END
# Under SELinux, sshd only reads the file if it has the right label.
if command -v restorecon >/dev/null; then restorecon -R "$home/.ssh" || true; fi
rm -f "$0"
