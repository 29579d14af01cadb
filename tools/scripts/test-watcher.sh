#!/usr/bin/env bash
# Runs examples/validator-js on a cluster, through an import of more pairs than an instance may have handles.
#
# usage: tools/scripts/test-watcher.sh [path of the manykv binary] [path of the guest]
set -euo pipefail

manykv=$(realpath "${1:-bin/manykv}")
guest=$(realpath "${2:-bin/guests/validator-js.wasm}")
root=$(realpath "$(dirname "${BASH_SOURCE[0]}")/../..")
# shellcheck source=tools/scripts/processes.sh
source "$root/tools/scripts/processes.sh" watcher

pairs=100000
config=(--config "$work/cluster/client.toml")
run() { "$manykv" "$@" "${config[@]}"; }

# Waits until the bucket of problems has a number of keys. It fails if the watcher has ended.
await() { # count
	local deadline=$((SECONDS + 600))
	until [[ $(run count problems) == "$1" ]]; do
		kill -0 "$watcher"
		((SECONDS < deadline))
		sleep 1
	done
}

start cluster 'The cluster is ready' "$manykv" up --dir "$work/cluster" --nodes 1
run bucket create problems
run set products old 'no JSON' --create
"$manykv" wasm watch "$guest" --bucket-map =products --bucket-map problems=problems --watch '' --present \
	"${config[@]}" >"$work/watcher.log" 2>&1 &
watcher=$!
pids=("$watcher" "${pids[@]}")
await 1
run delete products old
await 0

# Every hundredth product has no price.
seq "$pairs" | awk '{ printf "{\"key\":\"p%d\",\"value\":\"{\\\"%s\\\":1}\"}\n", $1, $1 % 100 ? "price" : "name" }' >"$work/products.jsonl"
run import products "$work/products.jsonl"
await $((pairs / 100))
diff <(seq -f 'p%.0f' 100 100 "$pairs" | sort) <(run keys problems | sort)
[[ $(run get problems p100) == 'no price' ]]

run set products p100 '{"price": 1}'
run delete products p200
await $((pairs / 100 - 2))
echo "the watcher checked $pairs pairs, and still follows changes"
