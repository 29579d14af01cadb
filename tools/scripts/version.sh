#!/usr/bin/env bash
# Prints the version of this commit as packages have it: 1.2.3 at the tag v1.2.3,
# 1.2.3+5.g0123456789ab five commits later; without any tag 0.0.0+TIME.gCOMMIT. That of a tree with changes ends in ".modified".
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

if version=$(git describe --tags --long --abbrev=12 --match 'v[0-9]*' 2>/dev/null); then
	version=$(sed -E 's/^v//; s/-0-g[0-9a-f]+$//; s/-([0-9]+)-(g[0-9a-f]+)$/+\1.\2/' <<<"$version")
else
	version=$(TZ=UTC git log -1 --abbrev=12 --date=format-local:%Y%m%d%H%M%S --format=0.0.0+%cd.g%h)
fi
git diff --quiet HEAD || version+=.modified
echo "$version"
