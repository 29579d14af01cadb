{{- $name := include "manykv.fullname" . }}
{{- $csi := eq .Values.tls.mode "certManager" }}
{{- if and (eq .Values.tls.mode "generated") (gt (int .Values.replicas) (int .Values.tls.generated.nodes)) }}
{{- fail (printf "replicas is %v, but certificates are made for %v pods: raise tls.generated.nodes" .Values.replicas .Values.tls.generated.nodes) }}
{{- end }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels:
    {{- include "manykv.labels" . | nindent 4 }}
spec:
  replicas: {{ .Values.replicas }}
  serviceName: {{ $name }}-headless
  # A node becomes ready only when a majority runs, so all pods start at once.
  podManagementPolicy: Parallel
  {{- $strategy := deepCopy (.Values.updateStrategy | default dict) }}
  {{- if and (eq ($strategy.type | default "") "RollingUpdate") (not $strategy.rollingUpdate) }}
  {{- $_ := set $strategy "rollingUpdate" (dict "partition" 0) }}
  # Without a partition, a pod that is deleted during a rollout could return with the old template.
  {{- else if eq ($strategy.type | default "") "OnDelete" }}
  {{- $_ := unset $strategy "rollingUpdate" }}{{/* Kubernetes refuses it with this type. */}}
  {{- end }}
  updateStrategy:
    {{- toYaml $strategy | nindent 4 }}
  selector:
    matchLabels:
      {{- include "manykv.selector" . | nindent 6 }}
      app.kubernetes.io/component: node
  template:
    metadata:
      {{- include "manykv.podMetadata" (list . "node") | nindent 6 }}
    spec:
      serviceAccountName: {{ $name }}
      terminationGracePeriodSeconds: {{ .Values.terminationGracePeriodSeconds }}
      {{- include "manykv.pod" . | nindent 6 }}
      affinity:
        {{- include "manykv.affinity" . | nindent 8 }}
      topologySpreadConstraints:
        {{- with .Values.topologySpreadConstraints }}
        {{- toYaml . | nindent 8 }}
        {{- else }}
        {{- range list "topology.kubernetes.io/zone" "kubernetes.io/hostname" }}
        - topologyKey: {{ . }}
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              {{- include "manykv.selector" $ | nindent 14 }}
              app.kubernetes.io/component: node
        {{- end }}
        {{- end }}
      containers:
        - name: manykv
          {{- include "manykv.image" . | nindent 10 }}
          args:
            - server
            {{- with .Values.extraArgs }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          {{- $own := list }}
          {{- range .Values.extraEnv }}{{ $own = append $own .name }}{{ end }}
          env:
            - name: POD_NAME
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            - name: POD_IP
              valueFrom: { fieldRef: { fieldPath: status.podIP } }
            - name: MANYKV_DATA_DIR
              value: /data
            - name: MANYKV_LISTEN
              value: ":7400" # IPv4 and IPv6
            - name: MANYKV_HTTP
              value: ":9400"
            {{- if (.Values.api).enabled }}
            - name: MANYKV_API
              value: ":8400"
            - name: MANYKV_API_TLS
              value: {{ .Values.api.tls | quote }}
            - name: MANYKV_API_OPEN
              value: {{ .Values.api.open | quote }}
            - name: POD_NAMESPACE
              valueFrom: { fieldRef: { fieldPath: metadata.namespace } }
            - name: MANYKV_API_HOSTS
              value: {{ include "manykv.hosts" (list . "$(POD_NAMESPACE)") | quote }}
            {{- end }}
            {{- if (.Values.redis).enabled }}
            - name: MANYKV_REDIS
              value: ":6379"
            - name: MANYKV_REDIS_TLS
              value: {{ .Values.redis.tls | quote }}
            - name: MANYKV_REDIS_OPEN
              value: {{ .Values.redis.open | quote }}
            {{- if not (or (.Values.settings).redis_advertise (has "MANYKV_REDIS_ADVERTISE" $own)) }}
            {{- if not (.Values.api).enabled }}
            - name: POD_NAMESPACE
              valueFrom: { fieldRef: { fieldPath: metadata.namespace } }
            {{- end }}
            # Sentinel clients are sent to the Service: it has only ready pods, and the certificates have its name.
            - name: MANYKV_REDIS_ADVERTISE
              value: {{ $name }}.$(POD_NAMESPACE).svc:6379
            {{- end }}
            {{- end }}
            # Not a name, because outdated DNS records would hide a restarted pod.
            - name: MANYKV_ADVERTISE
              value: "[$(POD_IP)]:7400"
            # One name for all nodes, so that scaling does not restart pods.
            - name: MANYKV_JOIN
              value: {{ $name }}-headless:7400
            - name: MANYKV_BOOTSTRAP_EXPECT
              value: {{ .Values.foundingNodes | quote }}
            - name: MANYKV_AUTO_JOIN
              value: "true"
            {{- if .Values.autoReplace }}
            - name: MANYKV_AUTO_REPLACE
              value: "true"
            {{- end }}
            - name: MANYKV_STATEFUL_SET
              value: {{ $name }}
            {{- if not (has "MANYKV_ZONE" $own) }}
            - name: MANYKV_ZONE
              {{- if .Values.zone }}
              value: {{ .Values.zone | quote }}
              {{- else }}
              valueFrom: { fieldRef: { fieldPath: "metadata.labels['topology.kubernetes.io/zone']" } }
              {{- end }}
            {{- end }}
            - name: MANYKV_CA_FILE
              value: /certs/ca.crt
            - name: MANYKV_CERT_FILE
              value: /certs/{{ $csi | ternary "tls" "$(POD_NAME)" }}.crt
            - name: MANYKV_KEY_FILE
              value: /certs/{{ $csi | ternary "tls" "$(POD_NAME)" }}.key
            - name: MANYKV_GOSSIP_KEY_FILE
              value: /{{ $csi | ternary "gossip" "certs" }}/gossip.key
            {{- range $key, $value := .Values.settings }}
            {{- include "manykv.refuseOwnSetting" $key }}
            - name: MANYKV_{{ upper $key }}
              value: {{ include "manykv.setting" (list $key $value) | quote }}
            {{- end }}
            {{- with .Values.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          ports:
            - name: manykv
              containerPort: 7400 # also UDP, which needs no named port
            - name: http
              containerPort: 9400
            {{- if (.Values.api).enabled }}
            - name: api
              containerPort: 8400
            {{- end }}
            {{- if (.Values.redis).enabled }}
            - name: redis
              containerPort: 6379
            {{- end }}
          # /healthz responds as soon as the process runs, even while it replays a long log.
          startupProbe:
            httpGet: { path: /healthz, port: http }
            periodSeconds: 1
            timeoutSeconds: 5
            failureThreshold: 300
            terminationGracePeriodSeconds: 30 # a hanging node cannot hand over its leaderships
          livenessProbe:
            httpGet: { path: /healthz, port: http }
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
            terminationGracePeriodSeconds: 30
          readinessProbe:
            httpGet: { path: /readyz, port: http }
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 2
          resources:
            {{- toYaml (.Values.resources | default dict) | nindent 12 }}
          {{- with include "manykv.resizePolicy" . }}
          {{- . | nindent 10 }}
          {{- end }}
          securityContext:
            {{- include "manykv.securityContext" . | nindent 12 }}
          volumeMounts:
            - name: data
              mountPath: /data
            - name: certs
              mountPath: /certs # the whole directory, because files mounted by subPath are never renewed
              readOnly: true
            {{- if $csi }}
            - name: gossip
              mountPath: /gossip
              readOnly: true
            {{- end }}
            {{- with include "manykv.caMount" . }}
            {{- . | nindent 12 }}
            {{- end }}
      volumes:
        {{- with include "manykv.caVolume" . }}
        {{- . | nindent 8 }}
        {{- end }}
        - name: certs
          {{- if $csi }}
          {{- $issuer := .Values.tls.certManager.issuer }}
          csi:
            driver: csi.cert-manager.io
            readOnly: true
            volumeAttributes:
              csi.cert-manager.io/issuer-name: {{ $issuer.name | default $name }}
              csi.cert-manager.io/issuer-kind: {{ $issuer.kind }}
              csi.cert-manager.io/issuer-group: {{ $issuer.group }}
              csi.cert-manager.io/common-name: ${POD_NAME}
              csi.cert-manager.io/uri-sans: manykv://{{ $name }}/node/${POD_NAME}
              {{- if include "manykv.others" . }}
              csi.cert-manager.io/dns-names: {{ include "manykv.hosts" (list . "${POD_NAMESPACE}") }}
              {{- end }}
              csi.cert-manager.io/key-usages: digital signature,server auth,client auth
              csi.cert-manager.io/ca-file: ca.crt
              csi.cert-manager.io/certificate-file: tls.crt
              csi.cert-manager.io/privatekey-file: tls.key
              csi.cert-manager.io/fs-group: {{ dig "fsGroup" 65532 (.Values.podSecurityContext | default dict) | int64 | quote }}
        - name: gossip
          secret:
            secretName: {{ required "tls.mode certManager needs tls.certManager.gossipKeySecret: a Secret with gossip.key, which `manykv cert gossip-key` makes" .Values.tls.certManager.gossipKeySecret }}
            defaultMode: 0440
          {{- else }}
          secret:
            secretName: {{ .Values.tls.existingSecret.nodes | default (printf "%s-certs" $name) }}
            defaultMode: 0440
          {{- end }}
  volumeClaimTemplates:
    - apiVersion: v1 # the API server adds these two fields, and GitOps tools would report the difference
      kind: PersistentVolumeClaim
      metadata:
        name: data
        {{- with .Values.persistence.annotations }}
        annotations:
          {{- toYaml . | nindent 10 }}
        {{- end }}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.persistence.storageClass }}
        storageClassName: {{ . }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.persistence.size }}
