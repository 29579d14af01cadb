#!/usr/bin/env bash
# Installs the .deb as an operator would, in a copy of this Debian that is gone afterwards:
# commands, completion and manual work, a node runs by the unit's own command line and user,
# an upgrade from the last release leaves it running, the commands of the manual create and
# renew its certificates and change its CA, and removing the package leaves
# configuration and data. Then it installs, upgrades and removes the .rpm.
#
# The copy is an overlay of / in memory, with a network, processes and a systemctl of its
# own, which only notes what it is asked for. Needs Debian or Ubuntu, and root or sudo; installs man-db,
# rpm and iproute2 if they are missing.
#
# usage: tools/scripts/test-package.sh [DIR]   # with the packages to test; otherwise it makes them
set -euo pipefail

heading() { printf '\n== %s\n' "$*"; }
fail() {
	echo "$*" >&2
	exit 1
}

# Outside: make the copy, and go on in there.
if [[ -z ${MANYKV_PACKAGE_INSIDE:-} ]]; then
	given=${1:+$(realpath "$1")}
	cd "$(dirname "${BASH_SOURCE[0]}")/../.."
	command -v dpkg >/dev/null || fail "packages can be installed only on Debian or Ubuntu, such as in a virtual machine"
	sudo=()
	((EUID == 0)) || sudo=(sudo)
	if ! command -v man >/dev/null || ! command -v rpm >/dev/null || ! command -v ip >/dev/null; then
		"${sudo[@]}" apt-get -qq update
		"${sudo[@]}" env DEBIAN_FRONTEND=noninteractive apt-get -qq install -y --no-install-recommends man-db rpm iproute2 >/dev/null
	fi
	work=$(mktemp -d)
	trap 'rm -rf "$work"' EXIT
	arch=$(go env GOHOSTARCH)
	package() { # version, directory
		make -s "bin/linux-$arch/manykv" VERSION="$1"
		VERSION=$1 SOURCE_DATE_EPOCH=1700000000 tools/scripts/package.sh "$work/$2" "linux-$arch"
	}

	version=$(tools/scripts/version.sh)
	heading "The last release, and the packages to test"
	if last=$(git describe --tags --abbrev=0 --match 'v[0-9]*' --exclude '*-*' HEAD^ 2>/dev/null); then
		git -c advice.detachedHead=false clone --quiet --branch "$last" . "$work/last"
		make -s -C "$work/last" package VERSION="${last#v}" PLATFORMS="linux-$arch"
		mkdir "$work/packages"
		mv "$work/last/bin/packages" "$work/packages/old"
	else # the clone has no tags: this one under an older version
		package 0.0.0 packages/old
	fi
	if [[ -n $given ]]; then
		mkdir "$work/packages/current"
		cp "$given"/*"_$arch.deb" "$given"/*".$(uname -m).rpm" "$work/packages/current"
	else
		package "$version" packages/current
		(umask 077 && package "$version" again >/dev/null)
		for file in "$work"/again/*; do
			cmp "$file" "$work/packages/current/${file##*/}" || fail "the same program gives another package"
		done
	fi
	cp "${BASH_SOURCE[0]}" "$work/packages/test"
	cat docs/deployment.md docs/security.md >"$work/packages/manual.md"

	# When its first process ends, so do the others, the mounts and the network.
	"${sudo[@]}" unshare --mount --net --pid --fork --kill-child bash -euo pipefail -c '
		ip link set lo up
		mkdir "$1/memory"
		mount -t tmpfs memory "$1/memory"
		cd "$1/memory"
		mkdir upper work root
		mount -t overlay -o lowerdir=/,upperdir=upper,workdir=work root root
		mount -t proc proc root/proc
		mount --rbind /dev root/dev
		mount -t tmpfs run root/run
		mkdir -p root/packages root/run/systemd/system
		cp -r ../packages/* root/packages
		exec env -i MANYKV_PACKAGE_INSIDE=1 PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin \
			HOME=/root LC_ALL=C.UTF-8 DEBIAN_FRONTEND=noninteractive chroot root /packages/test' bash "$work"
	exit
fi

cd /packages
version_of() { dpkg-deb --field "$1" Version | tr '~' -; }
old=$(version_of old/*.deb)
new=$(version_of current/*.deb)
dpkg --compare-versions "$(dpkg-deb --field old/*.deb Version)" lt "$(dpkg-deb --field current/*.deb Version)" || fail "apt would not upgrade $old to $new"
[[ $new != *-* ]] || dpkg --compare-versions "$(dpkg-deb --field current/*.deb Version)" lt "${new%-*}" || fail "apt would not upgrade $new to ${new%-*}"
rm -f /etc/dpkg/dpkg.cfg.d/* # small images install no manuals
rm -f /var/lib/man-db/auto-update # an index of all manuals takes a third of the time
unit=/lib/systemd/system/manykv.service
setting() { sed -n "s/^$1=//p" "$unit"; }

# systemctl's part: notes every call; the unit is active.
cat >/usr/bin/systemctl <<-'END'
	#!/bin/sh
	echo "$*" >>/packages/systemctl.log
END
chmod +x /usr/bin/systemctl
asked() { # what of systemctl, but for looking
	local got
	got=$(grep -vE '^(daemon-reload|--quiet is-active manykv.service)$' systemctl.log | grep manykv || true)
	[[ $got == "$1" ]] || fail "systemctl was asked: '$got', want '$1'"
	rm systemctl.log
}

node=
start() { # as systemd does: directory, user, command line
	local state
	for state in $(setting StateDirectory); do
		install -d -m "$(setting StateDirectoryMode)" -o "$(setting User)" -g "$(setting User)" "/var/lib/$state"
	done
	local command
	read -ra command <<<"$(setting ExecStart)"
	setpriv --reuid "$(setting User)" --regid "$(setting User)" --init-groups --no-new-privs "${command[@]}" 2>>node.log &
	node=$!
	for _ in $(seq 300); do
		manykv health --ready >/dev/null 2>&1 && return
		kill -0 "$node" 2>/dev/null || break
		sleep 0.1
	done
	tail -n 20 node.log >&2
	fail "the node is not ready"
}
stop() {
	kill -TERM "$node"
	wait "$node" || fail "the node ended with status $?"
}
is() { [[ $(manykv version) == "manykv v$1 "* ]] || fail "this is $(manykv version), want $1"; }
reads() { [[ $(manykv get files key --config certs/client.toml) == value ]] || fail "the value is gone"; }

# The manual's host n1 is this system, and its other hosts are skipped. Like scp, cp keeps the group and mode of a
# file that it overwrites, and gives a new file the mode of its source.
scp() {
	local target=${*: -1}
	[[ $target != root@n1:* ]] || cp "${@:1:$#-1}" "${target#root@n1:}"
}
ssh() { [[ $1 != root@n1 ]] || sh -c "${*:2}"; }
as_documented() { # a section of the manual, and the number of a code block in it
	local commands
	commands=$(awk -v title="$1" -v block="$2" '
		sub(/^##+ /, "") { inside = $0 == title }
		inside && /^ *```/ { fences++; next }
		inside && fences == 2 * block - 1' manual.md)
	[[ -n $commands ]] || fail "the manual has no code block $2 under '$1'"
	eval "${commands//n[0-9]:7400/127.0.0.1:7400}"
}
expiry() { # of the certificate that the running node uses, in seconds
	date +%s -d "$(manykv status --json --config certs/client.toml | grep -oP '"certificate_ends": *"\K[^"]+' | sed -n 1p)"
}
reload() { # as systemd does; the log must then match a pattern after so many lines
	MAINPID=$node sh -c "$(setting ExecReload)"
	for _ in $(seq 300); do
		grep -E "$1" <(tail -n "+$(($2 + 1))" node.log) && return
		sleep 0.1
	done
	tail -n 20 node.log >&2
	fail "the node did not log '$1'"
}
renews() { # the arguments of as_documented, and how many CAs the node trusts afterwards
	local lines
	lines=$(wc -l <node.log)
	as_documented "$1" "$2"
	reload "certificates renewed.* cas=$3" "$lines"
	reads
}

heading "Install"
dpkg -i old/*.deb
is "$old"
asked ''
[[ $(stat -c '%U:%G %a' /etc/manykv) == 'root:manykv 2750' ]] || fail "/etc/manykv is not for the user manykv"
! command -v systemd-analyze >/dev/null || systemd-analyze verify "$unit"

heading "Completion and manual"
bash -c 'source /usr/share/bash-completion/completions/manykv && complete -p manykv'
[[ $(manykv __complete buck 2>/dev/null) == bucket* ]] || fail "buck is not completed"
man manykv >page 2>warnings
[[ ! -s warnings ]] || fail "man says: $(<warnings)"
grep -q 'manykv node replace NAME' page || fail "the manual lacks commands"
echo "a manual of $(wc -l <page) lines"

heading "Run a node with the example's settings"
as_documented "Create and copy the certificates" 1
sed 's/10\.0\.0\.1/127.0.0.1/; s/^join = .*/join = ["127.0.0.1:7400"]/; s/^bootstrap_expect = .*/bootstrap_expect = 1/' \
	/usr/share/doc/manykv/examples/manykv.toml >/etc/manykv/manykv.toml
! setpriv --reuid nobody --clear-groups cat /etc/manykv/node.key 2>/dev/null || fail "everybody can read the node's key"
export MANYKV_HTTP=127.0.0.1:9400 # for manykv health
start
manykv status --wait 10s --config /etc/manykv/manykv.toml
manykv set files key value --create --config certs/client.toml
reads
! setpriv --reuid nobody --clear-groups ls /var/lib/manykv/journal 2>/dev/null || fail "everybody can read the node's data"

heading "Upgrade under the running node"
dpkg -i current/*.deb
asked ''
is "$new"
reads
stop
! grep -qF "version=v$new" node.log || fail "the upgrade restarted the node"
start
grep -F "version=v$new" node.log
reads

heading "Renew the certificates and change the CA"
reload 'certificate files unchanged.* file=/etc/manykv/node.crt until=' 0
first=$(expiry)
sleep 1 # certificates expire at whole seconds
renews "Renew certificates" 1 1
renewed=$(expiry)
((renewed > first)) || fail "the node's certificate expires at $renewed, want later than $first"
renews "Change the CA" 1 2
renews "Change the CA" 2 2
renews "Change the CA" 3 1

heading "Remove and purge"
stop
kept() { find /etc/manykv /var/lib/manykv -type f -exec sha256sum {} + | sort; }
kept >before
dpkg -r manykv
asked 'disable --now manykv.service'
[[ ! -e /usr/bin/manykv && ! -e $unit ]] || fail "the program is still there"
dpkg -P manykv
kept | diff before - || fail "configuration or data went with the package"
getent passwd manykv

heading "The same with the .rpm"
options=(--force-debian --nodeps) # rpm doesn't know this system's packages
rpm --install "${options[@]}" old/*.rpm
is "$old"
rpm --upgrade "${options[@]}" current/*.rpm
asked ''
is "$new"
systemd_unit=$(rpm --query --list manykv | grep 'manykv.service$')
[[ -e $systemd_unit ]] || fail "there is no unit"
rpm --erase "${options[@]}" manykv
asked 'disable --now manykv.service'
[[ ! -e /usr/bin/manykv && ! -e $systemd_unit ]] || fail "the program is still there"
kept | diff before - || fail "configuration or data went with the package"

printf '\nAll of it was as it should be, in %d s.\n' "$SECONDS"
