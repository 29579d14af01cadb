{{- with .Values.commands }}
{{- if .enabled }}
# An idle pod for `kubectl exec`. In a node's pod, a command would count against the node's memory limit.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ include "manykv.fullname" $ }}-commands
  labels:
    {{- include "manykv.labels" $ | nindent 4 }}
    app.kubernetes.io/component: commands
spec:
  replicas: 1
  strategy: { type: Recreate } # its volume may allow only one machine at a time
  selector:
    matchLabels:
      {{- include "manykv.selector" $ | nindent 6 }}
      app.kubernetes.io/component: commands
  template:
    metadata:
      {{- include "manykv.podMetadata" (list $ "commands") | nindent 6 }}
    spec:
      {{- with .serviceAccount }}
      serviceAccountName: {{ . }}
      {{- end }}
      automountServiceAccountToken: false
      {{- include "manykv.pod" $ | nindent 6 }}
      containers:
        - name: commands
          {{- include "manykv.image" $ | nindent 10 }}
          args: [kubernetes, idle]
          workingDir: /work
          env:
            - name: MANYKV_CONFIG
              value: /client/client.toml
            {{- with include "manykv.memory" . }}
            {{- . | nindent 12 }}
            {{- end }}
            {{- with .extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          {{- with .secret }}
          envFrom:
            - secretRef: { name: {{ . }} }
          {{- end }}
          resources:
            {{- toYaml (.resources | default dict) | nindent 12 }}
          {{- with include "manykv.resizePolicy" $ }}
          {{- . | nindent 10 }}
          {{- end }}
          securityContext:
            {{- include "manykv.securityContext" $ | nindent 12 }}
          volumeMounts:
            - name: client
              mountPath: /client
            - name: work
              mountPath: /work
            {{- if .identitySecret }}
            - name: identity
              mountPath: /identity
            {{- end }}
            {{- with include "manykv.caMount" $ }}
            {{- . | nindent 12 }}
            {{- end }}
      volumes:
        {{- with include "manykv.caVolume" $ }}
        {{- . | nindent 8 }}
        {{- end }}
        {{- with .identitySecret }}
        - name: identity
          secret: { secretName: {{ . }}, defaultMode: 0440 }
        {{- end }}
        {{- if .clientSecret }}
        - name: client
          secret: { secretName: {{ .clientSecret }}, defaultMode: 0440 }
        {{- else }}
        {{- include "manykv.clientVolume" $ | nindent 8 }}
        {{- end }}
        - name: work
          {{- with .persistentVolumeClaim }}
          persistentVolumeClaim: { claimName: {{ . }} }
          {{- else }}
          emptyDir: {}
          {{- end }}
{{- end }}
{{- end }}
