#!/usr/bin/env bash
# Writes an archive with the container image of bin/linux-ARCH/manykv for each ARCH, without a Docker engine. The same
# commit gives the same bytes. Needs GNU tar.
#
# usage: SOURCE_DATE_EPOCH=SECONDS tools/scripts/images.sh NAME:TAG FILE.tar ARCH...
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

name=$1 file=$(realpath "$2")
shift 2
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
contexts=()
for arch in "$@"; do
	mkdir -p "$work/$arch/data"
	cp "bin/linux-$arch/manykv" "$work/$arch"
	contexts+=("$arch=$work/$arch")
done
GOFLAGS='-trimpath -buildvcs=false' go run -C tools/image . "$PWD/deploy/Dockerfile" "$name" "$work/image" "${contexts[@]}"
tar --sort=name --owner=0 --group=0 --numeric-owner --mode=u=rwX,go=rX --mtime="@$SOURCE_DATE_EPOCH" -C "$work/image" -cf "$file" .
