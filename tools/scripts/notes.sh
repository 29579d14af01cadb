#!/usr/bin/env bash
# Prints a section of a changelog for the page of a release on GitHub. There, line breaks count and relative links lead
# nowhere, so it joins the lines of each list item and makes links absolute. Code blocks stay as they are.
#
# usage: tools/scripts/notes.sh HEADING URL <CHANGELOG.md   # URL is where the release's files are
set -euo pipefail

awk -v title="## ${1:?want a heading}" -v url="${2:?want a URL}" '
	function absolute(text, done, target) {
		while (match(text, /\]\([^):]+\)/)) {
			target = substr(text, RSTART + 2, RLENGTH - 2)
			done = done substr(text, 1, RSTART + 1) url "/" (target ~ /^#/ ? "CHANGELOG.md" : "") target
			text = substr(text, RSTART + RLENGTH)
		}
		return done text
	}
	function flush() {
		if (line != "") print absolute(line)
		line = ""
	}

	{ fence = /^ *```/ }
	fence { code = !code }
	!code && /^## / { inside = $0 == title; next }
	!inside || !NF && !begun { next }
	{ begun = 1 }
	fence || code || !NF { flush(); print; next }
	/^ +[^- ]/ && line != "" { sub(/^ +/, ""); line = line " " $0; next }
	{ flush(); line = $0 }
	END { flush() }
'
