#!/usr/bin/env bash
# Builds the npm tarball of clients/typescript and the wheel of clients/python. The same commit gives the same bytes.
#
# usage: PYTHON=PATH SOURCE_DATE_EPOCH=SECONDS tools/scripts/package-clients.sh DIR
#   PYTHON  has pip and flit-core
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../../clients"
umask 022

into=$(cd .. && mkdir -p "${1:?usage: tools/scripts/package-clients.sh DIR}" && realpath "$1")
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
rm -f "$into"/manykv-*.whl "$into"/manykv-*.tgz

# A copy has no stale output of the compiler, and the same permissions in every checkout.
cp -R typescript/{src,package.json,tsconfig.json,README.md,LICENSE} "$work"
chmod -R u=rwX,go=rX "$work"/*
ln -s "$PWD/typescript/node_modules" "$work"
(
	cd "$work"
	npm run --silent prepare
	npm pkg delete scripts devDependencies # npm warns users about a package with scripts
	npm pack --silent --pack-destination "$into"
)

"${PYTHON:?}" -m pip wheel --quiet --no-index --no-deps --no-build-isolation --no-cache-dir --wheel-dir "$into" ./python
basename "$into"/manykv-*.whl
