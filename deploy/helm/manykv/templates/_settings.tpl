{{/* Fails for the name of a setting that the chart's probes, Services or volumes depend on, or that has its own value. */}}
{{- define "manykv.refuseOwnSetting" -}}
{{- $instead := dict
  "name" "fullnameOverride" "stateful_set" "fullnameOverride" "data_dir" "persistence"
  "ca_file" "tls" "cert_file" "tls" "key_file" "tls" "gossip_key_file" "tls"
  "bootstrap_expect" "foundingNodes" "auto_replace" "autoReplace" "zone" "zone"
  "api" "api.enabled" "api_tls" "api.tls" "api_open" "api.open" "api_hosts" "api.hosts"
  "redis" "redis.enabled" "redis_tls" "redis.tls" "redis_open" "redis.open"
}}
{{- if hasKey $instead . }}
{{- fail (printf "settings.%s is set by the chart: use the chart's value %s instead" . (get $instead .)) }}
{{- else if has . (list "listen" "advertise" "http" "join" "auto_join") }}
{{- fail (printf "settings.%s is set by the chart, whose pods depend on it: remove it" .) }}
{{- end }}
{{- end }}

{{/* A setting as the text of its environment variable. Takes its name and value. */}}
{{- define "manykv.setting" -}}
{{- $value := index . 1 }}
{{- if kindIs "slice" $value }}
{{- join "," $value }}
{{- else if and (kindIs "bool" $value) (has (index . 0) (list "heal_after" "slow_call")) }}
{{- /* YAML reads an unquoted off as false. */}}
{{- "off" }}
{{- else }}
{{- include "manykv.text" $value }}
{{- end }}
{{- end }}

{{/* The number of bytes of a size such as 1073741824, 1GiB or 1.5GB. */}}
{{- define "manykv.bytes" -}}
{{- $size := include "manykv.text" . | lower }}
{{- $units := dict "" 1 "k" 1e3 "m" 1e6 "g" 1e9 "t" 1e12 "ki" 1024 "mi" 1048576 "gi" 1073741824 "ti" 1099511627776 }}
{{- regexFind "[kmgt]i?" $size | get $units | mulf (regexFind "[0-9.]+" $size) | int64 }}
{{- end }}
