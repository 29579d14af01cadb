{{- if .Values.podDisruptionBudget.enabled }}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "manykv.fullname" . }}
  labels:
    {{- include "manykv.labels" . | nindent 4 }}
spec:
  maxUnavailable: {{ .Values.podDisruptionBudget.maxUnavailable | default 1 }}
  selector:
    matchLabels:
      {{- include "manykv.selector" . | nindent 6 }}
      app.kubernetes.io/component: node
{{- end }}
