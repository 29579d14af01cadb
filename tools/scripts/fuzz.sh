#!/usr/bin/env bash
# Runs every fuzz target for some time, and continues after failures. A failing input is saved in the package's testdata.
# A target also fails if its time ends before it has tried a new input.
#
# usage: tools/scripts/fuzz.sh TIME PACKAGE...
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

time=${1:?want a time such as 10s} program=$PWD/bin/fuzz.test corpus=$(go env GOCACHE)/fuzz

# Go can report the end of the time as a failure, without a failing input (golang/go#75804).
timed_out=$'s)\n    context deadline exceeded\nFAIL'

fuzz() { # package directory target; sets output
	if ! output=$(cd "$2" && "$program" -test.run '^$' -test.fuzz "^$3\$" -test.fuzztime "$time" \
		-test.fuzzminimizetime 10x -test.fuzzcachedir "$corpus/$1" 2>&1 </dev/null); then
		[[ $output == *"$timed_out" ]] || return 1
	fi
	[[ $output == *execs:* ]]
}

passed=0 failed=0
while read -r package dir; do
	grep -qs '^func Fuzz' "$dir"/*_test.go || continue
	go test -c -vet=off -fuzz . -o "$program" "$package"
	for target in $(cd "$dir" && "$program" -test.list '^Fuzz'); do
		if fuzz "$package" "$dir" "$target"; then
			printf 'ok    %s %s, %s\n' "$package" "$target" "$(grep -o 'execs: [0-9]*' <<<"$output" | tail -n 1)"
			passed=$((passed + 1))
		else
			printf 'FAIL  %s %s\n%s\n' "$package" "$target" "$output"
			failed=$((failed + 1))
		fi
	done
done < <(go list -f '{{.ImportPath}} {{.Dir}}' "${@:2}")
echo "$passed passed, $failed failed"
((passed > 0 && failed == 0))
