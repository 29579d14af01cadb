{{- if eq .Values.tls.mode "generated" }}
{{- $certs := printf "%s-certs" (include "manykv.fullname" .) }}
{{- $job := include "manykv.certificatesJob" . }}
# Creates the certificates. Their Secrets have no owner: they outlive the release, as the volumes do.
apiVersion: batch/v1
kind: Job
metadata:
  # Jobs are immutable, so a changed one gets another name.
  name: {{ $certs }}-{{ sha256sum $job | trunc 8 }}
  labels:
    {{- include "manykv.labels" . | nindent 4 }}
    app.kubernetes.io/component: certificates
spec:
  {{- $job | nindent 2 }}
{{- end }}

{{- define "manykv.certificatesJob" -}}
{{- $name := include "manykv.fullname" . -}}
backoffLimit: 20
template:
  metadata:
    {{- include "manykv.podMetadata" (list . "certificates") | nindent 4 }}
  spec:
    serviceAccountName: {{ $name }}-certs
    restartPolicy: OnFailure
    {{- include "manykv.pod" . | nindent 4 }}
    containers:
      - name: certificates
        {{- include "manykv.image" . | nindent 8 }}
        args:
          - kubernetes
          - certs
          - --cluster={{ $name }}
          - --ca-secret={{ $name }}-ca
          - --secret={{ $name }}-certs
          - --client-secret={{ $name }}-client
          - --nodes={{ .Values.tls.generated.nodes }}
          - --name-prefix={{ $name }}-
          - --addr={{ $name }}.$(POD_NAMESPACE).svc:7400
          {{- if include "manykv.others" . }}
          {{- range include "manykv.hosts" (list . "$(POD_NAMESPACE)") | splitList "," }}
          - --host={{ . }}
          {{- end }}
          {{- end }}
        env:
          - name: POD_NAMESPACE
            valueFrom: { fieldRef: { fieldPath: metadata.namespace } }
        resources:
          {{- include "manykv.small" . | nindent 10 }}
        securityContext:
          {{- include "manykv.securityContext" . | nindent 10 }}
{{- end }}
