{{- with .Values.backup }}
{{- if .enabled }}
{{- $name := include "manykv.fullname" $ }}
{{- $args := .extraArgs | default list }}
{{- if .keep }}
{{- $args = prepend $args (printf "--keep=%d" (int .keep)) }}
{{- end }}
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ $name }}-backup
  labels:
    {{- include "manykv.labels" $ | nindent 4 }}
    app.kubernetes.io/component: backup
spec:
  schedule: {{ .schedule | quote }}
  # The previous backup may still be running, and two would put twice the load on the nodes.
  concurrencyPolicy: Forbid
  successfulJobsHistoryLimit: 1
  failedJobsHistoryLimit: 3
  jobTemplate:
    spec:
      backoffLimit: 3
      template:
        metadata:
          {{- include "manykv.podMetadata" (list $ "backup") | nindent 10 }}
        spec:
          restartPolicy: Never # keeps the logs of failed pods
          {{- include "manykv.backupPod" (list $ $args 0) | nindent 10 }}
{{- end }}
{{- end }}
