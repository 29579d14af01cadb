{{- $name := include "manykv.fullname" . }}
# Writes the pod's metadata as a batch, and reads it back through another node.
apiVersion: v1
kind: Pod
metadata:
  name: {{ $name }}-test
  {{- /* Not hook-succeeded: Helm 3 would delete the pod before `helm test --logs` reads it, and then fail. */}}
  {{- $hook := dict "helm.sh/hook" "test" "helm.sh/hook-delete-policy" "before-hook-creation" }}
  {{- $own := dict "labels" (include "manykv.labels" . | fromYaml) "annotations" $hook }}
  {{- include "manykv.podMetadata" (list . "test") | fromYaml | merge $own | toYaml | nindent 2 }}
spec:
  restartPolicy: Never
  automountServiceAccountToken: false
  {{- include "manykv.pod" . | nindent 2 }}
  initContainers:
    - name: batch
      {{- include "manykv.image" . | nindent 6 }}
      args: [import, helm-test, /batch/..data, --create, --verify, --config=/client/client.toml]
      resources:
        {{- include "manykv.small" . | nindent 8 }}
      securityContext:
        {{- include "manykv.securityContext" . | nindent 8 }}
      volumeMounts:
        - name: batch
          mountPath: /batch
        - name: client
          mountPath: /client
  containers:
    - name: clean-up
      {{- include "manykv.image" . | nindent 6 }}
      args: [bucket, delete, helm-test, --yes, --config=/client/client.toml]
      resources:
        {{- include "manykv.small" . | nindent 8 }}
      securityContext:
        {{- include "manykv.securityContext" . | nindent 8 }}
      volumeMounts:
        - name: client
          mountPath: /client
  volumes:
    - name: batch
      downwardAPI:
        items:
          {{- range list "name" "namespace" "uid" "labels" "annotations" }}
          - path: {{ . }}
            fieldRef: { fieldPath: metadata.{{ . }} }
          {{- end }}
    {{- include "manykv.clientVolume" . | nindent 4 }}
