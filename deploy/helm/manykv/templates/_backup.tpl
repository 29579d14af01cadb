{{/* The pod of the CronJob and of the backup process. Takes the chart, more arguments, and the port of the metrics or 0. */}}
{{- define "manykv.backupPod" -}}
{{- $chart := index . 0 }}
{{- $args := index . 1 }}
{{- $port := index . 2 }}
{{- with $chart.Values.backup }}
{{- $target := required "backup.target is missing: s3://BUCKET/DIRECTORY/, or /backups/ with backup.persistentVolumeClaim" .target }}
{{- if and (hasPrefix "/" $target) (not .persistentVolumeClaim) }}
{{- fail "backup.persistentVolumeClaim is missing: without a volume, backups in backup.target are gone with their pod" }}
{{- end }}
{{- with .serviceAccount -}}
serviceAccountName: {{ . }}
{{ end -}}
automountServiceAccountToken: false
{{- include "manykv.pod" $chart | nindent 0 }}
containers:
  - name: backup
    {{- include "manykv.image" $chart | nindent 4 }}
    args:
      - backup
      - {{ $target | quote }}
      - --config=/client/client.toml
      {{- range .encryptTo }}
      - --encrypt-to={{ . }}
      {{- end }}
      {{- with $args }}
      {{- toYaml . | nindent 6 }}
      {{- end }}
    {{- with $port }}
    ports:
      - { name: http, containerPort: {{ . }} }
    {{- end }}
    {{- $memory := include "manykv.memory" . }}
    {{- if or $memory .extraEnv }}
    env:
      {{- with $memory }}
      {{- . | nindent 6 }}
      {{- end }}
      {{- with .extraEnv }}
      {{- toYaml . | nindent 6 }}
      {{- end }}
    {{- end }}
    {{- with .secret }}
    envFrom:
      - secretRef: { name: {{ . }} }
    {{- end }}
    resources:
      {{- toYaml .resources | nindent 6 }}
    {{- /* Kubernetes refuses the policy in the CronJob's pod, which never restarts and has no port. */}}
    {{- with and $port (include "manykv.resizePolicy" $chart) }}
    {{- . | nindent 4 }}
    {{- end }}
    securityContext:
      {{- include "manykv.securityContext" $chart | nindent 6 }}
    volumeMounts:
      - name: client
        mountPath: /client
      {{- if .persistentVolumeClaim }}
      - name: backups
        mountPath: /backups
      {{- end }}
      {{- with include "manykv.caMount" $chart }}
      {{- . | nindent 6 }}
      {{- end }}
volumes:
  {{- with include "manykv.caVolume" $chart }}
  {{- . | nindent 2 }}
  {{- end }}
  {{- if .clientSecret }}
  - name: client
    secret: { secretName: {{ .clientSecret }}, defaultMode: 0440 }
  {{- else }}
  {{- include "manykv.clientVolume" $chart | nindent 2 }}
  {{- end }}
  {{- with .persistentVolumeClaim }}
  - name: backups
    persistentVolumeClaim: { claimName: {{ . }} }
  {{- end }}
{{- end }}
{{- end }}
