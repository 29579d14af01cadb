# shellcheck shell=bash
# What run and nightly share: timed steps, their summary, and the installation of Debian packages.
# The caller sets budget, the seconds that all steps may take together.

# Git refuses to tell Go the revision of a checkout that belongs to another user. No test may pass from the cache.
export GOFLAGS="${GOFLAGS:-} -buildvcs=false -count=1"
# Failed tests then print the ends of their nodes' logs, because the files may not outlive this run.
export CI=true

table=()

summary() { # exit status
	printf '\n== summary\n'
	printf '%s\n' "${table[@]}"
	printf '%-32s %5ds  %s\n' total "$SECONDS" "$( (($1 == 0)) && echo ok || echo "exit status $1")"
}

step() { # name command...
	local name=$1 began=$SECONDS left=$((${budget:?} - SECONDS)) result=ok
	shift
	printf '\n== %s\n' "$name"
	if ((left <= 0)); then
		result="FAILED: the budget of $budget s is used up"
	elif ! timeout --kill-after=10s "$left" "$@"; then
		result=FAILED
	fi
	table+=("$(printf '%-32s %5ds  %s' "$name" $((SECONDS - began)) "$result")")
	printf -- '-- %s\n' "${table[-1]}"
	[[ $result == ok ]]
}

check() { step "$*" make "$@"; } # target variable...

remark() { table+=("$(printf '%-40s %s' "$1" "$2")"); } # name text

as_root() { if ((EUID == 0)); then "$@"; else sudo "$@"; fi; }

apt_install() { # Debian packages...
	as_root apt-get -qq update &&
		as_root env DEBIAN_FRONTEND=noninteractive apt-get -qq install -y --no-install-recommends "$@" >/dev/null
}

install_basics() {
	local missing=()
	command -v gcc >/dev/null || missing+=(gcc libc6-dev)
	command -v make >/dev/null || missing+=(make)
	command -v jq >/dev/null || missing+=(jq)
	command -v redis-cli >/dev/null || missing+=(redis-tools)
	/usr/bin/python3 -c 'import redis' 2>/dev/null || missing+=(python3-redis)
	((${#missing[@]} == 0)) || apt_install "${missing[@]}"
}

export -f as_root apt_install install_basics
