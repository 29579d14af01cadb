#!/usr/bin/env bash
# Builds the first volume of a new StatefulSet from the surviving volumes of one that has lost its majority.
# It stops the old pods, shows what is left, and asks before it builds anything. It never changes the old
# volumes, but mounts them all at once: copy those that are bound to other machines or zones. See docs/kubernetes.md.
set -euo pipefail

if (($# < 3)); then
	cat >&2 <<END
usage: $0 OLD NEW ORDINAL... [FLAG...]

OLD and NEW are names of StatefulSets. Each ORDINAL is a pod of OLD whose volume is left.
Flags, such as --lost-shards=3,5 or --stop-before=3:1500, are passed to 'manykv recover'.
END
	exit 2
fi
old=$1 new=$2 pod=$2-recover
shift 2
ordinals=()
while [[ ${1:-} =~ ^[0-9]+$ ]]; do
	ordinals+=("$1")
	shift
done
((${#ordinals[@]} > 0)) || { echo "$0: name the ordinal of at least one surviving volume, such as 0" >&2 && exit 2; }

flags=
for flag in "$@"; do flags+=", \"$flag\""; done

field() { kubectl get "$1" "$2" -o "jsonpath={$3}"; }

image=$(field statefulset "$old" '.spec.template.spec.containers[0].image')
secret=$(field statefulset "$old" '.spec.template.spec.imagePullSecrets[0].name' 2>/dev/null || true)
dirs= mounts= volumes=
for i in "${ordinals[@]}"; do
	size=$(field pvc "data-$old-$i" .spec.resources.requests.storage)
	class=$(field pvc "data-$old-$i" .spec.storageClassName)
	dirs+=", /old/$i"
	mounts+="{ name: old-$i, mountPath: /old/$i, readOnly: true }, "
	volumes+="{ name: old-$i, persistentVolumeClaim: { claimName: data-$old-$i } }, "
done
if [[ -n $(kubectl get pvc "data-$new-0" --ignore-not-found -o name) ]]; then
	echo "$0: the claim data-$new-0 exists. If it is left from a failed attempt, delete it; otherwise choose another name than $new" >&2
	exit 1
fi

# run runs 'manykv recover' in a pod, and prints its output. Its arguments are further arguments, mounts and volumes.
run() {
	kubectl delete pod "$pod" --ignore-not-found
	kubectl create -f - <<END
apiVersion: v1
kind: Pod
metadata: { name: $pod }
spec:
  restartPolicy: Never
  imagePullSecrets: [${secret:+"{ name: $secret }"}]
  securityContext:
    { runAsNonRoot: true, runAsUser: 65532, runAsGroup: 65532, fsGroup: 65532, fsGroupChangePolicy: OnRootMismatch, seccompProfile: { type: RuntimeDefault } }
  containers:
    - name: recover
      image: "$image"
      imagePullPolicy: IfNotPresent
      args: [recover$dirs$1]
      securityContext: { allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: { drop: [ALL] } }
      volumeMounts: [{ name: tmp, mountPath: /tmp }, $mounts$2]
  volumes: [{ name: tmp, emptyDir: {} }, $volumes$3]
END
	echo "Waiting for the pod. If it stays Pending, 'kubectl describe pod $pod' says why."
	local phase
	while phase=$(field pod "$pod" .status.phase) && [[ $phase != Succeeded && $phase != Failed ]]; do sleep 1; done
	kubectl logs "$pod"
	kubectl delete pod "$pod"
	[[ $phase == Succeeded ]]
}

kubectl scale statefulset "$old" --replicas=0
for i in "${ordinals[@]}"; do
	while [[ -n $(kubectl get pod "$old-$i" --ignore-not-found -o name) ]]; do sleep 1; done
done
run "$flags" "" ""

answer=
while [[ -z $answer ]]; do
	echo "This builds a new cluster from the replicas above. What they do not have is lost."
	echo "Type recover to confirm, or anything else to cancel:"
	read -r answer || answer=no
done
[[ $answer == recover ]] || { echo "Cancelled. 'kubectl scale statefulset $old' starts the old pods again." >&2 && exit 1; }

kubectl create -f - <<END
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: data-$new-0
  labels: { app.kubernetes.io/name: manykv, app.kubernetes.io/instance: $new }
spec:
  accessModes: [ReadWriteOnce]
  ${class:+storageClassName: $class}
  resources: { requests: { storage: $size } }
END
# /new receives certificates, which the chart does not need.
run ", --out, /new, --node, \"$new-0=$new-0.$new-headless:7400\", --yes$flags" \
	"{ name: new, mountPath: /new }, { name: data, mountPath: /new/$new-0 }" \
	"{ name: new, emptyDir: {} }, { name: data, persistentVolumeClaim: { claimName: data-$new-0 } }"
echo "The claim data-$new-0 has the recovered data. Install the chart as $new."
