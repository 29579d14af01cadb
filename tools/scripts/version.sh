#!/usr/bin/env bash
# Prints the version that packages and images of this source have. It is the one in cmd/manykv/version.go, such as 1.2.3
# or 1.3.0-dev. A clone that is not a release adds the commit, so that packages of later commits count as upgrades:
# 1.3.0-dev+TIME.gCOMMIT, followed by ".modified" if there are uncommitted changes.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

version=$(sed -n 's/^var release = "v\(.*\)"$/\1/p' cmd/manykv/version.go)
: "${version:?cmd/manykv/version.go does not set the variable release}"

if [[ -e .git ]]; then # a source archive has no commit, even if it was unpacked in another repository
	build=$(TZ=UTC git log -1 --abbrev=12 --date=format-local:%Y%m%d%H%M%S --format=%cd.g%h)
	head=$(git rev-parse HEAD)
	tagged=$(git rev-parse --quiet --verify "refs/tags/v$version^{commit}" || echo "$head")
	if ! git diff --quiet HEAD; then
		version+=+$build.modified
	elif [[ $version == *-dev || $tagged != "$head" ]]; then
		version+=+$build
	fi
fi
echo "$version"
