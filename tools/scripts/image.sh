#!/usr/bin/env bash
# Builds a container image of bin/linux-ARCH/manykv. Nothing runs while it is built, so
# that any machine can build for any architecture.
#
# usage: tools/scripts/image.sh TAG ARCH
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

context=$(mktemp -d)
trap 'rm -rf "$context"' EXIT
mkdir "$context/data"
cp "bin/linux-$2/manykv" "$context"
# Engines without BuildKit would take the layers of another architecture from their cache.
docker build --no-cache --platform "linux/$2" -t "$1" -f deploy/Dockerfile "$context"
