{{- with (.Values.backup).follow }}
{{- if .enabled }}
{{- $name := printf "%s-follower" (include "manykv.fullname" $) }}
{{- $args := list "--follow" "--http=:9400" }}
{{- with .keepFor }}
{{- $args = append $args (printf "--keep-for=%s" .) }}
{{- end }}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}
  labels:
    {{- include "manykv.labels" $ | nindent 4 }}
    app.kubernetes.io/component: follower
spec:
  replicas: 1
  strategy: { type: Recreate } # only one backup process can write to a directory
  selector:
    matchLabels:
      {{- include "manykv.selector" $ | nindent 6 }}
      app.kubernetes.io/component: follower
  template:
    metadata:
      {{- include "manykv.podMetadata" (list $ "follower") | nindent 6 }}
    spec:
      # No liveness probe: a backup process that is behind waits for the cluster or the target, and a restart would lose what it has read.
      {{- include "manykv.backupPod" (list $ (concat $args (.extraArgs | default list)) 9400) | nindent 6 }}
---
# For Prometheus.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels:
    {{- include "manykv.labels" $ | nindent 4 }}
    app.kubernetes.io/component: follower
spec:
  clusterIP: None
  selector:
    {{- include "manykv.selector" $ | nindent 4 }}
    app.kubernetes.io/component: follower
  ports:
    - name: http
      port: 9400
      targetPort: http
{{- if $.Values.serviceMonitor.enabled }}
---
# The job is named after the Service, so that queries about the nodes don't count the backup process.
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ $name }}
  labels:
    {{- include "manykv.labels" $ | nindent 4 }}
    {{- with $.Values.serviceMonitor.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  selector:
    matchLabels:
      {{- include "manykv.selector" $ | nindent 6 }}
      app.kubernetes.io/component: follower
  endpoints:
    - port: http
      interval: {{ $.Values.serviceMonitor.interval }}
{{- end }}
{{- if $.Values.networkPolicy.enabled }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ $name }}
  labels:
    {{- include "manykv.labels" $ | nindent 4 }}
spec:
  podSelector:
    matchLabels:
      {{- include "manykv.selector" $ | nindent 6 }}
      app.kubernetes.io/component: follower
  policyTypes: [Ingress]
  ingress:
    - ports:
        - port: http
          protocol: TCP
      {{- with $.Values.networkPolicy.monitoring }}
      from:
        {{- toYaml . | nindent 8 }}
      {{- end }}
{{- end }}
{{- end }}
{{- end }}
