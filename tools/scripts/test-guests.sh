#!/usr/bin/env bash
# Runs the guests that `make guests` builds on manykv with the store in memory, on manykv
# with a cluster, and in node with jco. All must give the same answers. Then it plugs those of
# examples/conformance and wasi/adapters/src/test, runs them on the cluster in node and in wasmtime,
# and tests the adapter while nodes fail.
# With "smoke" it runs jsguest on the cluster, and the plugged examples and the adapter's failover in node.
#
# usage: tools/scripts/test-guests.sh [path of the manykv binary] [folder of the guests] [smoke]
set -euo pipefail

manykv=$(realpath "${1:-bin/manykv}")
guests=$(realpath "${2:-bin/guests}")
root=$(realpath "$(dirname "${BASH_SOURCE[0]}")/../..")
smoke=${3:-}
jco=$guests/node_modules/.bin/jco
in_node=$root/examples/conformance/jco/guest.mjs
# shellcheck source=tools/scripts/processes.sh
source "$root/tools/scripts/processes.sh" guests

page() { # visitor, path, counts of the three pages
	printf '<!DOCTYPE html>\n<html lang="en"><meta charset="utf-8"><title>Visitors</title>\n<h1>You are visitor %s of %s</h1>\n' "$1" "$2"
	printf '<ul>\n<li><a href="/">/</a>: %s\n<li><a href="/news">/news</a>: %s\n<li><a href="/about">/about</a>: %s\n</ul>\n200\n' "$3" "$4" "$5"
}
{
	page 1 / 1 0 0
	page 1 /news 1 1 0
	page 2 /news 1 2 0
	printf 'There is no such page.\n404\n'
} >"$work/want"

# Starts a server of visitors and compares its pages.
visit() { # log, command...
	start "$1" 'http://127.0.0.1:[0-9]*' "${@:2}" >"$work/url"
	for path in / /news '/news?from=mail' /nothing; do
		curl -sS --max-time 30 -w '%{http_code}\n' "$(<"$work/url")$path"
	done | diff "$work/want" -
	echo "$1: the pages are right"
}

[[ -n $smoke ]] || for name in jsguest visitors-js visitors-rust; do
	"$jco" transpile "$guests/$name.wasm" --instantiation sync --quiet -o "$guests/$name"
done
http=$((20000 + RANDOM % 10000)) # below the ports that the system gives to connections
start cluster 'The cluster is ready' "$manykv" up --dir "$work/cluster" --http "$http"
cluster=(--config "$work/cluster/client.toml" --create)

# Runs the checks of jsguest.
check() { # log, command...
	"${@:2}" >"$work/$1.out" 2>"$work/$1.log"
	grep -q ' checks passed$' "$work/$1.out"
	echo "$1: $(<"$work/$1.out")"
}
run=("$manykv" wasm run "$guests/jsguest.wasm" --invoke run --bucket-map =jsguest
	--bucket-map readonly=jsguest --read-only readonly --deny forbidden)
check "jsguest on a cluster" "${run[@]}" "${cluster[@]}"
if [[ -z $smoke ]]; then
	check "jsguest in memory" "${run[@]}" --memory
	check "jsguest in node" node "$in_node" "$guests" jsguest run
fi

[[ -n $smoke ]] || for name in visitors-js visitors-rust; do
	serve=("$manykv" wasm serve "$guests/$name.wasm" --bucket-map "=$name" --listen 127.0.0.1:0)
	visit "$name in memory" "${serve[@]}" --memory
	visit "$name on a cluster" "${serve[@]}" "${cluster[@]}"
	visit "$name in node" node "$in_node" "$guests" "$name" serve
done

# The project of `wasm init js`, built with its own command, encodes or refuses every value.
if [[ -z $smoke ]]; then
	"$manykv" wasm init js "$work/values" >/dev/null
	cp "$root/wasi/testdata/jsvalues/app.js" "$work/values"
	ln -s "$guests/node_modules" "$work/values"
	npm --prefix "$work/values" run --silent build >/dev/null
	start values 'http://127.0.0.1:[0-9]*' "$manykv" wasm serve "$work/values/visitors.wasm" --memory --bucket-map =values --listen 127.0.0.1:0 >"$work/url"
	curl -sS --max-time 30 "$(<"$work/url")" | diff <(echo ok) -
	echo "values in JavaScript: encoded or refused"
fi

# Checks that a world has all its WIT, and that its components are still valid when they are plugged.
check_world() { # directory
	"$jco" embed --dummy --wit "$1" -o "$work/core.wasm"
	"$jco" new "$work/core.wasm" -o "$work/dummy.wasm"
	"$manykv" wasm plug "$work/dummy.wasm" -o "$work/plugged.wasm"
	"$jco" transpile "$work/plugged.wasm" --quiet -o "$work/validated"
}
[[ -n $smoke ]] || check_world "$root/wasi/adapters/src/test/shapes"
[[ -n $smoke ]] || for language in js rust; do
	"$manykv" wasm init "$language" "$work/$language" >/dev/null
	sed -i 's|// import|import|' "$work/$language/wit/world.wit"
	check_world "$work/$language/wit"
done

# The prebuilt example must match its source. Other compilers produce other bytes.
if [[ -z $smoke ]] && "${RUSTC:-/usr/bin/rustc}" --version | grep -q '^rustc 1\.63\.'; then
	cmp "$guests/visitors-rust.wasm" "$root/examples/visitors-rust/visitors.wasm" || { echo "examples/visitors-rust has changed: make example-guest" >&2; exit 1; }
fi

# The adapters in the source are built from the source, as far as this can be told: other compilers make other bytes.
if [[ -z $smoke ]] && "${CLANG:-clang}" --version 2>/dev/null | grep -q 'version 14\.'; then
	for name in manykv-keyvalue manykv-keyvalue-spin; do
		make -s -C "$root" "bin/guests/adapter/$name.wasm"
		cmp "$root/bin/guests/adapter/$name.wasm" "$root/wasi/adapters/$name.wasm" || { echo "wasi/adapters/src has changed: make adapter" >&2; exit 1; }
	done
elif [[ -z $smoke ]]; then
	echo "the adapters are not built again, which needs clang 14"
fi

transpile() { # component
	"$jco" transpile "$1" --quiet -o "$guests/adapted"
}
plug() { # component
	"$manykv" wasm plug "$1" -o "$work/${1##*/}"
	transpile "$work/${1##*/}"
}
mkdir -p "$guests/adapted"
echo '{"type": "module"}' >"$guests/adapted/package.json"
transpile "$root/wasi/adapters/manykv-keyvalue.wasm"
plug "$root/examples/conformance/draft.wasm"
plug "$root/examples/conformance/draft2.wasm"

admin() { "$manykv" "$@" --config "$work/cluster/client.toml"; }
admin bucket create adapted
admin user add client --role admin --bucket '*'
MANYKV_TOKEN=$(admin user add guest --role write --bucket adapted --role read --bucket nowhere --secret 2>/dev/null)
export MANYKV_TOKEN MANYKV_URL=http://127.0.0.1:$http
export MANYKV_BUCKETS='=adapted,readonly=adapted:read,forbidden=forbidden,nowhere=nowhere'
timeout 5m node "$root/wasi/adapters/src/test/run.mjs" "$guests/adapted"
timeout 5m node "$root/wasi/adapters/src/test/failover.mjs" "$guests" node
if [[ -z $smoke ]]; then
	timeout 5m node "$root/wasi/adapters/src/test/wasmtime.mjs" "$guests" "$manykv"
	plug "$guests/wasi03.wasm"
	timeout 5m node "$root/wasi/adapters/src/test/wasi03.mjs" "$guests/adapted" $((http + 10))
	timeout 5m node "$root/wasi/adapters/src/test/failover.mjs" "$guests" wasmtime
	timeout 10m node "$root/wasi/adapters/src/test/cluster.mjs" "$guests" "$manykv" "$work/cluster"
fi
