{{/* The name of all objects and of the cluster. The longest object, of the CronJob, may have 52 characters. */}}
{{- define "manykv.fullname" -}}
{{- $name := .Release.Name -}}
{{- if not (contains .Chart.Name $name) -}}{{- $name = printf "%s-%s" $name .Chart.Name -}}{{- end -}}
{{- .Values.fullnameOverride | default $name | replace "." "-" | trunc 40 | trimAll "-" -}}
{{- end }}

{{- define "manykv.selector" -}}
app.kubernetes.io/name: {{ .Chart.Name }}
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end }}

{{- define "manykv.labels" -}}
{{ include "manykv.selector" . }}
app.kubernetes.io/version: {{ include "manykv.tag" . | splitList "@" | first | trunc 63 | trimAll "-._" | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ .Chart.Name }}-{{ .Chart.Version | replace "+" "_" }}
{{- end }}

{{/* Host names that other tools than manykv know the nodes by. Takes the chart and its namespace. */}}
{{- define "manykv.hosts" -}}
{{- $name := include "manykv.fullname" (index . 0) -}}
{{- $hosts := list "localhost" $name -}}
{{- range list "" ".svc" ".svc.cluster.local" -}}
{{- $hosts = append $hosts (printf "%s.%s%s" $name (index $ 1) .) -}}
{{- end -}}
{{- concat $hosts (((index . 0).Values.api).hosts | default list) | join "," -}}
{{- end }}

{{/* Not empty if other tools connect with TLS, and compare names. */}}
{{- define "manykv.others" -}}
{{- if or (and (.Values.api).enabled (.Values.api).tls) (and (.Values.redis).enabled (.Values.redis).tls) -}}yes{{- end -}}
{{- end }}

{{- define "manykv.tag" -}}
{{- include "manykv.text" (.Values.image.tag | default .Chart.AppVersion) -}}
{{- end }}

{{- define "manykv.image" -}}
image: {{ printf "%s:%s" .Values.image.repository (include "manykv.tag" .) | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
{{- end }}

{{/*
The user's labels of a pod, as YAML. Takes the chart and the component. Other pods than nodes don't get labels that keep
the nodes apart: with a node on every machine, they could run nowhere.
*/}}
{{- define "manykv.userLabels" -}}
{{- $values := (index . 0).Values }}
{{- $isNode := eq (index . 1) "node" }}
{{- $apart := list ($values.affinity).podAntiAffinity $values.topologySpreadConstraints | toJson }}
{{- $labels := dict }}
{{- range $key, $value := $values.podLabels }}
{{- if or $isNode (not (contains (quote $key) $apart)) }}{{ $_ := set $labels $key $value }}{{ end }}
{{- end }}
{{- if $isNode }}{{ $labels = mergeOverwrite $labels ($values.nodePodLabels | default dict) }}{{ end }}
{{- /* Selectors depend on these. */}}
{{- with omit $labels "app.kubernetes.io/name" "app.kubernetes.io/instance" "app.kubernetes.io/component" }}
{{- toYaml . }}
{{- end }}
{{- end }}

{{/* The metadata of a pod template. Takes the chart and the component. */}}
{{- define "manykv.podMetadata" -}}
{{- $chart := index . 0 }}
{{- $component := index . 1 }}
{{- $annotations := deepCopy ($chart.Values.podAnnotations | default dict) }}
{{- if eq $component "node" }}
{{- $annotations = mergeOverwrite $annotations ($chart.Values.nodePodAnnotations | default dict) }}
{{- end -}}
labels:
  {{- include "manykv.selector" $chart | nindent 2 }}
  app.kubernetes.io/component: {{ $component }}
  {{- with include "manykv.userLabels" . }}
  {{- . | nindent 2 }}
  {{- end }}
{{- with $annotations }}
annotations:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- end }}

{{/* What all pods have in common. */}}
{{- define "manykv.pod" -}}
enableServiceLinks: false
securityContext:
  {{- toYaml (.Values.podSecurityContext | default dict) | nindent 2 }}
{{- with .Values.imagePullSecrets }}
imagePullSecrets:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .Values.priorityClassName }}
priorityClassName: {{ . }}
{{- end }}
{{- with .Values.nodeSelector }}
nodeSelector:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .Values.tolerations }}
tolerations:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- end }}

{{/*
The user's affinity, plus the rule that gives each node its own machine. With shareMachines, it is only a preference.
A spread constraint would not replace that, because the scheduler ignores all of a pod's preferred constraints on a host
that lacks the label of one, such as the zone.
*/}}
{{- define "manykv.affinity" -}}
{{- $affinity := deepCopy (.Values.affinity | default dict) }}
{{- $apart := $affinity.podAntiAffinity | default dict }}
{{- $nodes := set (include "manykv.selector" . | fromYaml) "app.kubernetes.io/component" "node" }}
{{- $term := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" (dict "matchLabels" $nodes) }}
{{- $key := "requiredDuringSchedulingIgnoredDuringExecution" }}
{{- if .Values.shareMachines }}
{{- $key = "preferredDuringSchedulingIgnoredDuringExecution" }}
{{- $term = dict "weight" 100 "podAffinityTerm" $term }}
{{- end }}
{{- $terms := append (get $apart $key | default list) $term }}
{{- set $affinity "podAntiAffinity" (set $apart $key $terms) | toYaml }}
{{- end }}

{{/*
Restarts a container whose memory is resized in place, because the process reads its limit only when it starts.
By default, Kubernetes before 1.33 refuses the field or drops it, which GitOps tools would report as a difference.
*/}}
{{- define "manykv.resizePolicy" -}}
{{- if semverCompare ">=1.33.0-0" .Capabilities.KubeVersion.Version -}}
resizePolicy:
  - { resourceName: cpu, restartPolicy: NotRequired }
  - { resourceName: memory, restartPolicy: RestartContainer }
{{- end }}
{{- end }}

{{/* Of containers that run one command. All limits are there: quotas may ask for them. */}}
{{- define "manykv.small" -}}
requests: { cpu: 100m, memory: 64Mi }
limits: { cpu: 500m, memory: 128Mi }
{{- end }}

{{- define "manykv.securityContext" -}}
allowPrivilegeEscalation: false
readOnlyRootFilesystem: true
capabilities:
  drop: [ALL]
{{- end }}

{{/* Environment of a container with these resources and extraEnv: Go's memory limit. Nodes set their own. */}}
{{- define "manykv.memory" -}}
{{- $own := list }}
{{- range .extraEnv }}{{ $own = append $own .name }}{{ end }}
{{- if and (dig "limits" "memory" "" (.resources | default dict)) (not (has "GOMEMLIMIT" $own)) -}}
# A million bytes for each MiB of the limit, which is 95 % of it.
- name: MEMORY_MIB
  valueFrom: { resourceFieldRef: { resource: limits.memory, divisor: 1Mi } }
- name: GOMEMLIMIT
  value: $(MEMORY_MIB)000000
{{- end }}
{{- end }}

{{/* Numbers of values may be floats, which would be written with an exponent. */}}
{{- define "manykv.text" -}}
{{- kindIs "float64" . | ternary (int64 .) . -}}
{{- end }}

{{/* The user in the client certificate that the chart creates. Renaming it would lock it out of clusters that have users. */}}
{{- define "manykv.clientUser" -}}
{{- eq .Values.tls.mode "certManager" | ternary "app" "client" -}}
{{- end }}

{{/* The client's certificate and client.toml. */}}
{{- define "manykv.clientVolume" -}}
{{- $name := include "manykv.fullname" . -}}
- name: client
  projected:
    defaultMode: 0440
    sources:
      - secret:
          name: {{ .Values.tls.existingSecret.client | default (printf "%s-client" $name) }}
      {{- if eq .Values.tls.mode "certManager" }}
      - configMap:
          name: {{ $name }}-client
      {{- end }}
{{- end }}

{{/* The volume with the private CA, if there is one. */}}
{{- define "manykv.caVolume" -}}
{{- with .Values.privateCA }}
{{- if and .configMap .secret }}
{{- fail "privateCA has both a configMap and a secret: set only one" }}
{{- else if or .configMap .secret -}}
- name: private-ca
  projected:
    sources:
      - {{ empty .secret | ternary "configMap" "secret" }}:
          name: {{ .secret | default .configMap | quote }}
          items: [{ key: {{ .key | default "ca.crt" | quote }}, path: private.crt }]
{{- end }}
{{- end }}
{{- end }}

{{/* Its mount. The program adds the certificates in this directory to the public CAs. */}}
{{- define "manykv.caMount" -}}
{{- if include "manykv.caVolume" . -}}
- name: private-ca
  mountPath: /usr/local/share/ca-certificates
  readOnly: true
{{- end }}
{{- end }}
