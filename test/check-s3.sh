#!/bin/bash
# Runs a command with MUSTER_MINIO set to a MinIO server program: the one in PATH, or else
# conda-forge's, which micromamba installs into bin/minio.
#
#   test/check-s3.sh COMMAND...
set -euo pipefail
prefix=$PWD/bin/minio
PATH=$PATH:$prefix/bin
if ! command -v minio >/dev/null; then
	if ! command -v micromamba >/dev/null; then
		echo "check-s3: minio not found in PATH. Install the MinIO server, or install micromamba to have it downloaded automatically." >&2
		exit 69
	fi
	echo "check-s3: installing MinIO into $prefix" >&2
	micromamba create -q -y -p "$prefix" -c conda-forge minio-server=2025.01.20.14.49.07
fi
exec env MUSTER_MINIO="$(command -v minio)" "$@"
