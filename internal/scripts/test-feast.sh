#!/usr/bin/env bash
# Runs examples/feast on three manykv nodes and on a Redis server without persistence. Both must return the source
# data. It prints the times of both.
#
# usage: internal/scripts/test-feast.sh MANYKV ENVIRONMENT [arguments of run.py]
set -euo pipefail

manykv=$1 programs=$2/bin
root=$(realpath "$(dirname "${BASH_SOURCE[0]}")/../..")
work=$(mktemp -d "${TMPDIR:-/tmp}/manykv-feast.XXXXXX")
pids=()

# Ends the processes it started, by pid, and removes what they wrote.
cleanup() {
	local code=$?
	trap - EXIT
	kill "${pids[@]}" 2>/dev/null || true
	wait
	[ "$code" -eq 0 ] || tail -n 5 "$work"/*.log >&2
	rm -rf "$work"
	exit "$code"
}
trap cleanup EXIT
trap 'exit 130' INT
trap 'exit 143' TERM

# Starts a command and waits until its output has a text.
start() { # log, text, command...
	local log=$work/$1.log deadline=$((SECONDS + 120))
	"${@:3}" >"$log" 2>&1 &
	pids+=($!)
	until grep -qs "$2" "$log"; do
		kill -0 $! && [ "$SECONDS" -lt "$deadline" ] || return 1
		sleep 0.1
	done
}

port=$((30000 + RANDOM % 2000)) # below the ports that the system gives to connections
redis=$((port + 6))
start cluster 'The cluster is ready' env -u GOGC "$manykv" up --dir "$work/cluster" --redis "$port" --port $((port + 3))
start redis 'Ready to accept connections' "$programs/redis-server" --port "$redis" --bind 127.0.0.1 --save '' --dir "$work"
"$programs/python" -B "$root/examples/feast/run.py" "127.0.0.1:$redis" "127.0.0.1:$port" "${@:3}" |
	sed "s/127.0.0.1:$redis/Redis/; s/127.0.0.1:$port/manykv/"
