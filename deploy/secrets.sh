#!/usr/bin/env bash
# Copies the certificates in DIR that a node needs to DIR/NODE, with the names that the image expects,
# but never the CA's key. Only the caller and the containers can read them. Run it again after
# 'manykv cert renew'; running nodes use the new files.
#
# usage: deploy/secrets.sh DIR NODE...
set -euo pipefail
certs=${1:?usage: deploy/secrets.sh DIR NODE...}
shift
(($#)) || { echo "usage: deploy/secrets.sh DIR NODE..." >&2; exit 2; }
chmod go= "$certs"
if ((EUID == 0)); then
	owned=(-o 65532 -g 65532) private=0700 secret=0600
else
	# Only root can give files to the containers' user. DIR keeps everyone else out, and the engine mounts what is below it.
	owned=() private=0755 secret=0644
fi
for node in "$@"; do
	install -d -m "$private" "${owned[@]}" "$certs/$node"
	for pair in ca.crt:ca.crt gossip.key:gossip.key "$node.key:node.key" "$node.crt:node.crt"; do
		to=$certs/$node/${pair#*:}
		install -m "$secret" "${owned[@]}" "$certs/${pair%%:*}" "$to.new"
		mv -f "$to.new" "$to" # atomically, because a node may be reading it
	done
done
