#!/bin/sh
# The server's side of a Session. $1 is a random marker.
#
# A request is one encoded word per line, ended by an empty line. The reply is the command's
# output, followed on both streams by the marker and the exit code. The client waits for each
# reply, so a program that reads ahead cannot consume the next request.
marker=$1
# The secure_path of sudo omits /opt/bin, and on some distributions /usr/local/bin.
export PATH="/usr/local/bin:/opt/bin:$PATH:/usr/sbin:/sbin"
umask 022
memory='' disk=''
trap 'rm -rf "$memory" "$disk"' EXIT
trap 'exit 1' HUP INT PIPE TERM
# Keys stay off the disk, and a server with a full disk can still be reached.
memory=$(mktemp -d /run/muster-ssh.XXXXXXXX) && mkdir "$memory/files" && cd "$memory/files" || exit

reply() {
	echo "$marker$1" >&2
	echo "$marker$1"
}

# reserve NAME links NAME to a file on disk, for content that may not fit in /run.
reserve() {
	[ -n "$disk" ] || disk=$(mktemp -d /var/tmp/muster-ssh.XXXXXXXX) || return
	place=$(mktemp -d "$disk/XXXXXXXX") && mkdir -p "$(dirname "./$1")" && ln -sf "$place/data" "./$1"
}

reply 0
while :; do
	set --
	while read -r word || exit; [ -n "$word" ]; do
		word=$(printf %b "$word")
		set -- "$@" "${word%.}"
	done
	request=$1
	shift
	case $request in
	run) "$@" </dev/null ;;
	pipe) "$@" <../stdin ;;
	reserve) reserve "$1" ;;
	put)
		# After a failure, the rest of the file must not be read as requests.
		mkdir -p "$(dirname "./$1")" || exit
		reply 0
		head -c "$2" >"./$1" || exit
		;;
	*) exit 1 ;;
	esac
	reply $?
done
