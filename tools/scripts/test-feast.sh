#!/usr/bin/env bash
# Runs examples/feast on three manykv nodes and on a Redis server without persistence. Both must return the source
# data. It prints the times of both.
#
# usage: tools/scripts/test-feast.sh MANYKV ENVIRONMENT [arguments of run.py]
set -euo pipefail

manykv=$1 programs=$2/bin
root=$(realpath "$(dirname "${BASH_SOURCE[0]}")/../..")
# shellcheck source=tools/scripts/processes.sh
source "$root/tools/scripts/processes.sh" feast

port=$((30000 + RANDOM % 2000)) # below the ports that the system gives to connections
redis=$((port + 6))
start cluster 'The cluster is ready' env -u GOGC "$manykv" up --dir "$work/cluster" --redis "$port" --port $((port + 3)) >/dev/null
start redis 'Ready to accept connections' "$programs/redis-server" --port "$redis" --bind 127.0.0.1 --save '' --dir "$work" >/dev/null
"$programs/python" -B "$root/examples/feast/run.py" "127.0.0.1:$redis" "127.0.0.1:$port" "${@:3}" |
	sed "s/127.0.0.1:$redis/Redis/; s/127.0.0.1:$port/manykv/"
