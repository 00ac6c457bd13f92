#!/bin/bash
# Runs make once for each check, also after a failure, and prints a table of the results.
#
#   test/release-check.sh LOGS 'TARGET [VARIABLE=VALUE...]'...
#
# The output of each check goes to a file in LOGS. Exit codes: 0 all passed, 1 one failed, 64 no check was named.
set -uo pipefail
logs=$1
shift
[ $# -gt 0 ] || { echo "release-check: CHECKS is empty, so nothing was checked" >&2; exit 64; }
mkdir -p "$logs" || exit
trap 'exit 130' INT
# What the caller set would change a check, and its row would not say so.
unset MAKEFLAGS MAKELEVEL AGENT ALL CHECK FOCUS LIMIT MIB PROCS RESUME ROUND RUN RUNS SEED SHORT

rows=() code=0
for check; do
	log=$logs/${check//[^A-Za-z0-9]/-}.log start=$SECONDS result=passed
	echo "release-check: $((${#rows[@]} + 1)) of $#: make $check (tail -f $log)" >&2
	# shellcheck disable=SC2086 # a target and its variables
	make $check >"$log" 2>&1 || result=FAILED code=1
	took=$((SECONDS - start))
	rows+=("$(printf '%-24s %-7s %4d:%02d  %s' "$check" $result $((took / 60)) $((took % 60)) "$log")")
done
printf '%-24s %-7s %7s  %s\n' CHECK RESULT MIN:SEC LOG
printf '%s\n' "${rows[@]}"
exit $code
