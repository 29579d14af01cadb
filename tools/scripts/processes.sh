# shellcheck shell=bash
# Gives a test script the directory $work and the function start, and cleans up when the script ends.
#
# usage: source tools/scripts/processes.sh NAME

suite=$1
work=$(mktemp -d "${TMPDIR:-/tmp}/manykv-$suite.XXXXXX")
pids=()

# Ends the processes it started, by pid, and removes what they wrote.
cleanup() {
	local code=$?
	trap - EXIT
	for pid in "${pids[@]}"; do
		kill "$pid" 2>/dev/null || true
		wait "$pid" 2>/dev/null || true
	done
	if [ "$code" -ne 0 ]; then
		tail -n 5 "$work"/*.log >&2 || true
		echo "$suite FAILED" >&2
	fi
	rm -rf "$work"
	exit "$code"
}
trap cleanup EXIT
trap 'exit 130' INT
trap 'exit 143' TERM

# Starts a command and waits until its output has a text, which it prints.
start() { # log, text, command...
	local log=$work/$1.log text=$2 deadline=$((SECONDS + 120))
	shift 2
	: >"$log"
	"$@" >"$log" 2>&1 &
	pids+=($!)
	until grep -om1 "$text" "$log"; do
		kill -0 $! && [ "$SECONDS" -lt "$deadline" ] || return 1
		sleep 0.1
	done
}
