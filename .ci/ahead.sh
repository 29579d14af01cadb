# shellcheck shell=bash
# Most tests wait for nodes, browsers and timers, and leave the cores idle. Meanwhile one process runs the make targets
# that later steps need. It only fills the caches of the compiler and the linter: every check still runs in its own step.

ahead_pid=
ahead_dir= # has a file TARGET.ok or TARGET.failed for each target that has ended

# The idle class yields a core at once to any other process, so the tests' heartbeats stay on time.
start_ahead() { # target...
	local idle=(chrt --idle 0)
	"${idle[@]}" true 2>/dev/null || idle=(nice -n 19)
	ahead_dir=${ahead_dir:-$(mktemp -d)}
	# timeout passes a signal on to all its descendants.
	"${idle[@]}" timeout "${budget:?}" bash -c 'run_ahead "$@"' bash "$ahead_dir" "$@" &>/dev/null &
	ahead_pid=$!
}

run_ahead() { # directory target...
	local target
	for target in "${@:2}"; do
		if make "$target"; then : >"$1/$target.ok"; else : >"$1/$target.failed"; fi
	done
}

stop_ahead() {
	[[ -n $ahead_pid ]] || return 0
	[[ -z $(jobs -pr) ]] || kill "$ahead_pid" 2>/dev/null || true # once it has ended, its id may be another process's
	wait "$ahead_pid" || true
	ahead_pid=
}

# Takes over a target that is not done yet. Waiting for it could take forever, if other programs keep the cores busy.
finish_ahead() { # target
	[[ -n $ahead_pid && ! -e $ahead_dir/$1.ok ]] || return 0
	stop_ahead
	rm -f "$ahead_dir/$1.failed"
	step "finish $1" make "$1"
}

export -f run_ahead
