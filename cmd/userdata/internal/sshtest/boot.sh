#!/bin/sh
# Serves one SSH connection on standard input and output, as the server in directory $1. It runs in
# a private mount namespace, so the machine's own accounts and files are not changed.
set -eu
cd "$1"
mount -n -t tmpfs -o mode=755 tmpfs scratch
cp -a etc scratch/etc
mount -n -t overlay -o lowerdir=scratch/etc:/etc overlay /etc
for dir in run var/lib var/tmp opt usr/local/bin; do mount -n --bind "$dir" "/$dir"; done
exec /usr/sbin/sshd -i -f "$1/sshd_config" -E "$1/sshd.log"
