#!/usr/bin/env bash
# Upgrades a Helm release whose pods run manykv 1.2.0 or older. Such a pod stops at once, even if the Service still sends it
# new connections or another pod is down. So this script replaces the pods itself, one at a time and only while the cluster
# is healthy, and meanwhile points the Service at a pod that stays. See docs/kubernetes.md.
#
# It restores the Service if it fails or is interrupted. When you run it again, it skips the pods that it has replaced.
set -euo pipefail

if (($# < 3)) || [[ $1 == -* || $2 == -* || $3 == -* ]]; then
	cat >&2 <<END
usage: $0 NAMESPACE RELEASE CHART [FLAG...]

Flags, such as --set image.tag=1.4.0, are passed to 'helm upgrade'. The release keeps its other values.
END
	exit 2
fi
again=$(printf ' %q' "$0" "$@")
namespace=$1 release=$2 chart=$3
shift 3
for flag in "$@"; do
	if [[ $flag == -n* || $flag == --namespace* || $flag == --kube* ]]; then
		echo "$0: $flag would apply to helm, but not to kubectl. Both use the current context, and the namespace $namespace." >&2
		exit 2
	fi
done

patience=600  # seconds that a pod may take to become ready, and the cluster to become healthy
proxy_delay=5 # seconds until kube-proxy has applied a change of the Service on all machines

fail() {
	echo "$0: $1" >&2
	exit 1
}

kube() { kubectl -n "$namespace" "$@"; }
helm_upgrade() { helm -n "$namespace" upgrade "$release" "$chart" --reset-then-reuse-values "$@"; }

# field OBJECT PATH prints a field of an object, or nothing if the object does not exist.
field() { kube get "$1" --ignore-not-found -o "jsonpath={$2}"; }

# await OBJECT PATH VALUE waits until a field has a value. 'kubectl wait' would fail while a deleted pod has no successor yet.
await() {
	local tries value
	for ((tries = 0; tries < patience; tries++)); do
		value=$(field "$1" "$2")
		[[ $value != "$3" ]] || return 0
		sleep 1
	done
	fail "gave up waiting for $1. 'kubectl -n $namespace describe $1' shows its state."
}

await_ready() { await "pod/$1" '.status.conditions[?(@.type=="Ready")].status' True; }

# await_healthy POD waits until all nodes serve and all replicas have caught up. A ready pod may still lag.
await_healthy() { kube exec "$1" -c manykv -- /manykv status --wait "${patience}s"; }

# pod_selector prints a patch that restricts the Service to the pod of a name in quotes. With null, it removes the restriction.
pod_selector() { echo "{\"spec\":{\"selector\":{\"statefulset.kubernetes.io/pod-name\":$1}}}"; }

pinned=
pin_service() { # pod
	[[ $pinned != "$1" ]] || return 0
	await_ready "$1"
	kube patch "service/$name" --type merge -p "$(pod_selector "\"$1\"")"
	pinned=$1
	sleep "$proxy_delay"
}

restore_service() { kube patch "service/$name" --type merge -p "$(pod_selector null)" --request-timeout 30s; }

# abort runs if the script ends early. It restores the Service even if this run has not changed it, because a killed run may have.
abort() {
	trap '' HUP INT PIPE TERM # a second Ctrl-C must not interrupt this
	set +e
	if restore_service; then
		echo "The upgrade is incomplete. The Service sends clients to all ready pods."
	else
		echo "The upgrade is incomplete, and THE SERVICE MAY STILL SEND ALL CLIENTS TO ONE POD. Restore it first:"
		echo "  kubectl -n $namespace patch service/$name --type merge -p '$(pod_selector null)'"
	fi
	cat <<END
Until you continue or undo the upgrade, 'helm upgrade' may not restart any pods. To continue, run:
 $again
To undo it, look up the last revision from before the upgrade, and roll back to it. Don't do that once all pods have
been replaced, unless you have pinned the format version: see "Upgrade" in docs/kubernetes.md.
  helm -n $namespace history $release
  helm -n $namespace rollback $release REVISION
END
} >&2

# The StatefulSet and the Service for clients have the same name.
name=$(kube get statefulset -l "app.kubernetes.io/name=manykv,app.kubernetes.io/instance=$release" -o 'jsonpath={.items[*].metadata.name}')
[[ -n $name ]] || fail "the namespace $namespace has no manykv release called $release."
statefulset=statefulset/$name
pods=$(field "$statefulset" .spec.replicas)
((pods > 0)) || fail "the release has no pods, so a plain 'helm upgrade' is enough."
((pods >= 3)) || echo "With fewer than three pods, the cluster is unavailable while a pod restarts."

trap abort EXIT
trap 'exit 1' HUP INT PIPE TERM # Bash lets the current command end first, so that it cannot overtake abort

await_ready "$name-0"
await_healthy "$name-0"

# With the strategy OnDelete, a pod gets the new template only when it is deleted.
helm_upgrade "$@" --set updateStrategy.type=OnDelete
strategy=$(field "$statefulset" .spec.updateStrategy.type)
[[ $strategy == OnDelete ]] || fail "'helm upgrade' has not changed $statefulset."
generation=$(field "$statefulset" .metadata.generation)
await "$statefulset" .status.observedGeneration "$generation"
revision=$(field "$statefulset" .status.updateRevision)
pods=$(field "$statefulset" .spec.replicas) # the new values may have changed it

# The first pod serves clients while the others are replaced. Then the last pod takes over.
for ((i = pods - 1; i >= 0; i--)); do
	pod=$name-$i
	serving=$name-$((i > 0 ? 0 : pods - 1))
	current=$(field "pod/$pod" .metadata.labels.controller-revision-hash)
	if [[ $current != "$revision" ]]; then
		echo "Replacing $pod."
		((pods == 1)) || pin_service "$serving"
		await_healthy "$serving"
		kube delete "pod/$pod"
	fi
	await_ready "$pod"
done
restore_service
await_healthy "$name-0"

# All pods have the new template, so this restarts none.
helm_upgrade "$@" --set updateStrategy.type=RollingUpdate
trap - EXIT
echo "All pods of $release are upgraded."
