#!/usr/bin/env bash
# Packages each bin/PLATFORM/manykv, such as bin/linux-amd64/manykv: a tar.gz (Windows: a zip), and for Linux a .deb and an
# .rpm. This machine's platform must have been built, too. The same commit gives the same bytes with the same version of Go.
#
# usage: VERSION=1.2.3 SOURCE_DATE_EPOCH=SECONDS tools/scripts/package.sh DIR PLATFORM...
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
umask 022
export LC_ALL=C TZ=UTC VERSION SOURCE_DATE_EPOCH

if [[ ! ${VERSION:-} =~ ^[0-9][0-9A-Za-z.+-]*$ || ! ${SOURCE_DATE_EPOCH:-} =~ ^[0-9]+$ ]]; then
	echo "VERSION is '${VERSION:-}' and SOURCE_DATE_EPOCH '${SOURCE_DATE_EPOCH:-}'; want a version like 1.2.3 and the commit's time in seconds" >&2
	exit 1
fi
mkdir -p "${1:?usage: tools/scripts/package.sh DIR PLATFORM...}"
into=$(realpath "$1")
shift
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

# Many licences must be distributed with the binary.
licences() {
	local path version dir file files
	printf 'The manykv binary contains these libraries, under these licences.\n\n'
	{
		echo "go $(go env GOVERSION GOROOT | paste -sd ' ')"
		for platform in "$@"; do
			GOOS=${platform%-*} go list -deps -f '{{with .Module}}{{if not .Main}}{{.Path}} {{.Version}} {{.Dir}}{{end}}{{end}}' ./cmd/manykv
		done | sort -u
	} | while read -r path version dir; do
		files=$(find "$dir/" -maxdepth 1 -type f \( -iname 'licen[cs]e*' -o -iname 'copying*' -o -iname 'notice*' \) | LC_ALL=C sort)
		# Some distributions install Go without its licence.
		[[ -n $files || $path == go ]] || { echo "$path $version has no licence in $dir" >&2 && exit 1; }
		while read -r file; do
			[[ -z $file ]] || printf '==== %s %s: %s\n\n%s\n\n' "$path" "$version" "${file##*/}" "$(<"$file")"
		done <<<"$files"
	done
}

dated() { find "$1" -exec touch -h -d "@$SOURCE_DATE_EPOCH" {} +; }

# What is the same on all platforms.
common=$work/common
mkdir -p "$common/completion"
install -m 644 LICENSE NOTICE "$common"
licences "$@" >"$common/LICENSES-OF-LIBRARIES"
manykv=bin/$(go env GOHOSTOS)-$(go env GOHOSTARCH)/manykv
"$manykv" man >"$common/manykv.1"
"$manykv" completion bash >"$common/completion/manykv.bash"
"$manykv" completion zsh >"$common/completion/_manykv"
"$manykv" completion fish >"$common/completion/manykv.fish"
"$manykv" completion powershell >"$common/completion/manykv.ps1"

archive() { # platform
	local name=manykv-$VERSION-$1
	cp -r "$common" "$work/$name"
	if [[ $1 == windows-* ]]; then
		install "bin/$1/manykv" "$work/$name/manykv.exe"
		dated "$work/$name"
		rm -f "$into/$name.zip"
		(cd "$work" && find "$name" -type f | sort | zip -qX "$into/$name.zip" -@)
		return
	fi
	install "bin/$1/manykv" "$work/$name"
	install -m 644 deploy/manykv.service deploy/manykv.toml "$work/$name"
	tar --sort=name --owner=0 --group=0 --numeric-owner --mtime="@$SOURCE_DATE_EPOCH" -C "$work" -c "$name" |
		gzip -n >"$into/$name.tar.gz"
}

packages() { # platform, whose archive's files are there
	local files=$work/manykv-$VERSION-$1 format file
	sed -i 's,/usr/local/bin/,/usr/bin/,' "$files/manykv.service"
	gzip -n "$files/manykv.1"
	cat NOTICE LICENSE "$common/LICENSES-OF-LIBRARIES" >"$files/copyright"
	install deploy/package/* "$files"
	dated "$files"
	for format in deb rpm; do # for both, 1.3.0~dev is older than 1.3.0, and 1.3.0~rc.2~dev is older than 1.3.0~rc.2
		(cd "$files" && ARCH=${1#*-} VERSION=${VERSION//-/\~} "$nfpm" package --config nfpm.yaml --packager $format --target "$into" >/dev/null)
	done
	for file in "$into"/*~*; do # GitHub would rename it, and checksums would name another file
		[[ ! -e $file ]] || mv "$file" "$into/$(basename "$file" | tr '~' -)"
	done
}

nfpm=$(GOFLAGS= go tool -modfile=tools/linter/release.mod -n nfpm)
for platform in "$@"; do
	archive "$platform"
	[[ $platform != linux-* ]] || packages "$platform"
done
ls "$into"
