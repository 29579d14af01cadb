#!/usr/bin/env bash
# Prepares a release of the last commit in bin/release: builds everything twice from clean clones, compares both, and
# installs the packages. It publishes nothing: RELEASING.md says how.
#
# usage: [FAST=1] [IMAGE=registry.example/manykv] tools/scripts/release.sh VERSION PLATFORM...
#   FAST=1  leaves out the tests, and lets both builds share compiled packages
#   IMAGE   where the images will be published, for the chart and the manifests
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

heading() { printf '\n== %s\n' "$*"; }
fail() { # what is wrong, what to do
	printf 'release: %s\n  %s\n' "$1" "$2" >&2
	exit 1
}

VERSION=${1:?usage: tools/scripts/release.sh VERSION PLATFORM...}
IMAGE=${IMAGE:-manykv}
SOURCE_DATE_EPOCH=$(git log -1 --format=%ct)
export VERSION SOURCE_DATE_EPOCH
platforms=("${@:2}")
into=$PWD/bin/release
name=manykv-$VERSION

check_tools() {
	local tool packages=()
	for tool in git make tar gzip zip dpkg; do command -v "$tool" >/dev/null || packages+=("$tool"); done
	((${#packages[@]} == 0)) || fail "missing: ${packages[*]}" "On Debian or Ubuntu: apt install ${packages[*]}"
	command -v go >/dev/null || fail "Go is missing" "Install the newest version of Go from https://go.dev/dl/."
	command -v npm >/dev/null && command -v micromamba >/dev/null || fail "npm or micromamba is missing" "Install Node.js 26 and micromamba, which package the clients."
}

check_source() {
	local number='(0|[1-9][0-9]*)' tagged
	[[ $VERSION =~ ^$number\.$number\.$number(-[0-9A-Za-z]+(\.[0-9A-Za-z]+)*)?$ ]] ||
		fail "'$VERSION' is not a version to release" "Give one like VERSION=1.2.3, or VERSION=1.2.3-rc.1 for a release candidate."
	[[ -z $(git status --porcelain) ]] || fail "there are uncommitted changes" "Commit or remove what 'git status' lists."
	tagged=$(git rev-parse --quiet --verify "refs/tags/v$VERSION^{commit}" || git rev-parse HEAD)
	[[ $tagged == "$(git rev-parse HEAD)" ]] ||
		fail "the tag v$VERSION names another commit" "Check it out, or choose the next version: published versions never change."
	[[ -n $(notes "$VERSION") ]] ||
		fail "CHANGELOG.md has no section '## $VERSION'" "Put this heading above the entries of this release, and commit."
	[[ -z $(notes Unreleased) ]] ||
		fail "CHANGELOG.md has entries under 'Unreleased'" "They are part of this commit: move them to '## $VERSION', and commit."
	[[ $(tools/scripts/version.sh) == "$VERSION" ]] ||
		fail "the source has the version $(tools/scripts/version.sh)" "Set release in cmd/manykv/version.go to v$VERSION, and commit."
	[[ $(grep -cFx -e "version: $VERSION" -e "appVersion: $VERSION" deploy/helm/manykv/Chart.yaml) == 2 ]] ||
		fail "the chart has another version" "Set version and appVersion in deploy/helm/manykv/Chart.yaml to $VERSION, run 'make manifests', and commit."
	go test -vet=off -run TestTheClientsHaveTheVersion ./tools/style ||
		fail "a client has another version" "Set it in clients/typescript/package.json, its package-lock.json and clients/python/pyproject.toml, and commit."
	! git grep -nE 'no (published )?(release|version) yet' -- '*.md' ':!RELEASING.md' ||
		fail "these pages say that nothing is published" "Say how to get a release instead, and commit."
}

notes() { tools/scripts/notes.sh "$1" "https://$(go list -m)/blob/v$VERSION" <CHANGELOG.md; } # heading

downloads() {
	local published=
	[[ $IMAGE != */* ]] || published="\`$IMAGE:$VERSION\`, or "
	cat <<-END

		### Downloads

		| for | take |
		|---|---|
		| Debian, Ubuntu | the .deb |
		| Fedora, RHEL, SUSE | the .rpm |
		| other Linux, macOS | the .tar.gz |
		| Windows, as a client | the .zip |
		| Node.js | \`$name.tgz\` with \`npm install\` |
		| Python | the .whl with \`pip install\` |
		| containers | $published\`$name-images.tar\` with \`docker load\` |
		| Kubernetes | \`$name-chart.tgz\` with Helm, or \`$name-kubernetes.yaml\` |

		\`sha256sum --check --ignore-missing SHA256SUMS\` checks what you downloaded. If macOS refuses to run a program that a browser downloaded: \`xattr -d com.apple.quarantine manykv\`.
	END
}

clone() { # directory
	git clone --quiet . "$work/$1"
	git -C "$work/$1" tag --force "v$VERSION" >/dev/null # as it will be
}

build() { # clone, directory for the products
	mkdir "$work/$2"
	{ notes "$VERSION" && downloads; } >"$work/$2/RELEASE_NOTES.md"
	cd "$work/$1"
	make package PLATFORMS="${platforms[*]}"
	cp bin/packages/* "$work/$2"
	make images IMAGE="$IMAGE:$VERSION"
	cp bin/images.tar "$work/$2/$name-images.tar"
	chart "$work/$2"
	GOFLAGS='-trimpath -buildvcs=false' go tool -modfile=tools/linter/release.mod cyclonedx-gomod app \
		-json -std -licenses -noserial -notimestamp -main cmd/manykv -output "$work/$2/$name-sbom.json" .
	cd "$work/$2"
	sha256sum manykv* >SHA256SUMS
}

# The chart and the manifests, which in the source have the image that you build yourself.
chart() { # directory
	sed -i "s,^  repository: manykv$,  repository: $IMAGE,; s,^  tag: latest$,  tag: \"\"," deploy/helm/manykv/values.yaml
	make manifests
	cp deploy/kubernetes/manykv.yaml "$1/$name-kubernetes.yaml"
	tar --sort=name --owner=0 --group=0 --numeric-owner --mode=u=rwX,go=rX --mtime="@$SOURCE_DATE_EPOCH" --exclude='.*' \
		-C deploy/helm -c manykv | gzip -n >"$1/$name-chart.tgz"
}

check_versions() { # directory
	local got
	got=$(tar -xOf "$1/$name-$(go env GOHOSTOS)-$(go env GOHOSTARCH).tar.gz" --wildcards '*/manykv' >"$work/manykv" && chmod +x "$work/manykv" && "$work/manykv" version)
	[[ $got == "manykv v$VERSION "* ]] || fail "the program says '$got'" "Look at the target bin/%/manykv in mk/release.mk."
	got=$(sed -n 's/^ *image: //p' "$1/$name-kubernetes.yaml" | sort -u)
	[[ $got == "\"$IMAGE:$VERSION\"" ]] || fail "the manifests name the images $got" "Look at the chart's 'manykv.image' and Chart.yaml."
}

check_tools
check_source
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

if [[ -z ${FAST:-} ]]; then
	heading "Test a clean clone"
	clone tested
	(cd "$work/tested" && .ci/run) || fail "the tests failed" "Repair what the summary above names."
	make -C "$work/tested" test-upgrade || fail "it is not compatible with an earlier release" "Repair what the failed subtest names."
fi
heading "Build $name"
clone first
(build first products)
check_versions "$work/products"

heading "Build it again, and compare"
clone second
(
	umask 077
	[[ -n ${FAST:-} ]] || export GOCACHE=$work/cache
	build second again
) >/dev/null
diff -r "$work/products" "$work/again" ||
	fail "two builds of the same commit differ" "Find out what depends on the time, the directory or an order: 'diffoscope' shows it."

heading "Install, upgrade and remove the packages"
tools/scripts/test-package.sh "$work/products" || fail "the packages don't work" "Repair what the lines above name."

rm -rf "$into"
mkdir -p "$into"
cp "$work"/products/* "$into"
heading "$name is ready in $into"
ls -lh "$into"
echo "Now publish it: RELEASING.md"
