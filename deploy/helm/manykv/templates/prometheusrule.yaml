{{- if .Values.prometheusRule.enabled }}
{{- $cluster := printf "job=%q, namespace=%q" .Release.Name .Release.Namespace }}
{{- /* A node that is cut off keeps its last view of the cluster's health, so only the newest view counts. */}}
{{- $current := printf "unless on (instance) (manykv_health_version{%s} < scalar(max(manykv_health_version{%s})))" $cluster $cluster }}
{{- $journal := (.Values.settings).journal_bytes | default 0 | include "manykv.bytes" | int64 | default 536870912 }}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "manykv.fullname" . }}
  labels:
    {{- include "manykv.labels" . | nindent 4 }}
    {{- with .Values.prometheusRule.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  groups:
    - name: manykv
      rules:
        # Alerts count shards: a lost node or zone affects hundreds of them.
        - alert: ManykvShardWithoutLeader
          # Counting the leaders includes shards whose nodes are all down, which no node reports.
          expr: >-
            max by (job, namespace) (manykv_map_shards{ {{- $cluster -}} }) + 1
            - sum by (job, namespace) (max by (job, namespace, shard) (manykv_shard_leader{ {{- $cluster -}} })) > 0
          for: 30s
          labels: { severity: critical }
          annotations:
            summary: "{{`{{ $labels.job }}`}} has no leader for {{`{{ $value }}`}} of its shards, because a majority of their replicas is down: see 'manykv status'"
        - alert: ManykvNoFailureTolerated
          # Shards with one or two voters never have one to spare.
          # Leaders name the voters that lag, and a node has the name of its pod.
          expr: >-
            count by (job, namespace) (
            sum by (job, namespace, shard) (manykv_shard_healthy_voter{ {{- $cluster -}} }
            unless on (shard, pod) label_replace(manykv_shard_lagging_voter{ {{- $cluster -}} } == 1, "pod", "$1", "member", "(.*)"))
            <= floor((max by (job, namespace, shard) (manykv_shard_voters{ {{- $cluster -}} }) > 2) / 2) + 1)
          for: 15m
          labels: { severity: critical }
          annotations:
            summary: "No more nodes of {{`{{ $labels.job }}`}} may fail, because {{`{{ $value }}`}} of its shards have no replica to spare: see 'manykv status'"
        - alert: ManykvNodeDown
          # The other nodes report it, so the alert does not depend on the dead pod's target.
          expr: max by (job, namespace, member) (manykv_member_condition{ {{- $cluster }}, condition=~"down|lost"} {{ $current }})
          for: 5m
          labels: { severity: warning }
          annotations:
            summary: "Node {{`{{ $labels.member }}`}} of {{`{{ $labels.job }}`}} is down: start it. 'manykv status' says when its replicas are rebuilt elsewhere"
        - alert: ManykvNodeNotScraped
          # More nodes are silent than are known to be down. The cluster records that only with a majority.
          expr: >-
            max by (job, namespace) (manykv_map_nodes{ {{- $cluster -}} }) - count by (job, namespace) (manykv_node_info{ {{- $cluster -}} })
            > (count by (job, namespace) (group by (job, namespace, member) (manykv_member_condition{ {{- $cluster }}, condition=~"down|lost"} {{ $current }}))
            or 0 * max by (job, namespace) (manykv_map_nodes{ {{- $cluster -}} }))
          for: 5m
          labels: { severity: warning }
          annotations:
            summary: "{{`{{ $labels.job }}`}} has no metrics from {{`{{ $value }}`}} of its nodes: see 'manykv status'"
        {{- if .Values.replicas }}
        - alert: ManykvClusterAbsent
          expr: absent(manykv_node_info{ {{- $cluster -}} })
          for: 5m
          labels: { severity: critical }
          annotations:
            summary: "No node of {{`{{ $labels.job }}`}} is running, or none is scraped"
        {{- end }}
        - alert: ManykvReplicasNotRebuilt
          expr: min by (job, namespace) (manykv_map_lost_replicas{ {{- $cluster -}} } {{ $current }}) > 0
          for: 1h
          labels: { severity: warning }
          annotations:
            summary: "{{`{{ $labels.job }}`}} has yet to rebuild {{`{{ $value }}`}} of the replicas of its lost nodes: 'manykv status' shows the progress or the obstacle"
        - alert: ManykvNodeSlow
          expr: max by (job, namespace, member, cause) (manykv_member_condition{ {{- $cluster }}, condition="slow"} {{ $current }})
          for: 5m
          labels: { severity: warning }
          annotations:
            summary: "Node {{`{{ $labels.member }}`}} of {{`{{ $labels.job }}`}} is much slower than its peers: check its {{`{{ $labels.cause }}`}}"
        - alert: ManykvNodeDrained
          expr: max by (job, namespace, member) (manykv_member_condition{ {{- $cluster }}, condition="drained"} {{ $current }})
          for: 1h
          labels: { severity: info }
          annotations:
            summary: "A node of {{`{{ $labels.job }}`}} is still drained: after its maintenance, run 'manykv node undrain {{`{{ $labels.member }}`}}'"
        - alert: ManykvReplicaQuarantined
          expr: sum without (shard) (manykv_shard_quarantined{ {{- $cluster -}} }) > 0
          for: 1m
          labels: { severity: critical }
          annotations:
            summary: "{{`{{ $labels.pod }}`}} has damaged replicas of {{`{{ $value }}`}} of its shards: 'manykv status' says what their repair needs"
        - alert: ManykvReplicaRebuilding
          expr: sum without (shard) (manykv_shard_rebuilding{ {{- $cluster -}} }) > 0
          for: 5m
          labels: { severity: info }
          annotations:
            summary: "{{`{{ $labels.pod }}`}} is rebuilding {{`{{ $value }}`}} of its replicas: 'manykv status' shows the progress"
        - alert: ManykvDamageFound
          # A repair can be over between two scrapes, or before the first one, where increase() does not see it.
          expr: >-
            increase(manykv_repairs_total{ {{- $cluster -}} }[1h]) > 0 or increase(manykv_journal_damaged_records_total{ {{- $cluster -}} }[1h]) > 0
            or manykv_repairs_total{ {{- $cluster -}} } + manykv_journal_damaged_records_total{ {{- $cluster -}} } > 0
            and time() - process_start_time_seconds{ {{- $cluster -}} } < 3600
          labels: { severity: warning }
          annotations:
            summary: "{{`{{ $labels.pod }}`}} has found damaged data: examine its disk, and run 'manykv check'"
        - alert: ManykvCheckOverdue
          expr: manykv_check_age_seconds{ {{- $cluster -}} } > 7 * 86400
          for: 1h
          labels: { severity: warning }
          annotations:
            summary: "{{`{{ $labels.pod }}`}} has not checked its data for {{`{{ $value | humanizeDuration }}`}}: run 'manykv check'"
        - alert: ManykvReplicaBehind
          # The replica has not applied entries that were committed two minutes ago. New replicas have five minutes to be filled.
          expr: >-
            count without (shard) (
            max by (job, namespace, shard) (manykv_shard_commit_index{ {{- $cluster -}} } offset 2m)
            > on (job, namespace, shard) group_right () manykv_shard_applied_index{ {{- $cluster -}} }
            and manykv_shard_applied_index{ {{- $cluster -}} } offset 5m)
          for: 5m
          labels: { severity: warning }
          annotations:
            summary: "{{`{{ $labels.pod }}`}} does not keep up with {{`{{ $value }}`}} of its shards"
        - alert: ManykvShardNotSplit
          # Shards are split at 8 GiB, until there are four for each node. The count includes the meta group.
          expr: >-
            max by (job, namespace) (manykv_shard_bytes{ {{- $cluster -}} }) > 16 * 2^30
            and count by (job, namespace) (group by (job, namespace, shard) (manykv_shard_bytes{ {{- $cluster -}} }))
            <= 4 * count by (job, namespace) (group by (job, namespace, instance) (manykv_shard_bytes{ {{- $cluster -}} }))
          for: 1h
          labels: { severity: warning }
          annotations:
            summary: "The largest shard of {{`{{ $labels.job }}`}} has {{`{{ $value | humanize1024 }}`}}B and is not being split: 'manykv shard list' says why"
        - alert: ManykvDiskFilling
          expr: >-
            manykv_disk_room_bytes{ {{- $cluster -}} } < 0.15 * manykv_disk_size_bytes{ {{- $cluster -}} }
            or manykv_disk_room_bytes{ {{- $cluster -}} } and predict_linear(manykv_disk_room_bytes{ {{- $cluster -}} }[6h], 24 * 3600) < 0
          for: 30m
          labels: { severity: warning }
          annotations:
            summary: "{{`{{ $labels.pod }}`}} has room for only {{`{{ $value | humanize1024 }}`}}B more: delete data, enlarge the volumes or add nodes"
        - alert: ManykvExpiryBehind
          expr: manykv_expiry_backlog_age_seconds{ {{- $cluster -}} } > 3600
          for: 5m
          labels: { severity: warning }
          annotations:
            summary: "{{`{{ $labels.pod }}`}} is {{`{{ $value | humanizeDuration }}`}} behind with removing expired keys: it needs a faster disk or more memory"
        - alert: ManykvDiskFull
          expr: manykv_disk_room_bytes{ {{- $cluster -}} } == 0
          for: 1m
          labels: { severity: critical }
          annotations:
            summary: "The disk of {{`{{ $labels.pod }}`}} is full: shards without a majority that has room refuse new data"
        - alert: ManykvBucketNearQuota
          # Only the leader of the meta group reports sizes. Without its pod's labels, the alert survives a change of leader.
          expr: >-
            max by (job, namespace, bucket) (manykv_bucket_bytes{ {{- $cluster -}} } / (manykv_bucket_quota_bytes{ {{- $cluster -}} } > 0)) >= 0.85
          for: 1m
          labels: { severity: warning }
          annotations:
            summary: "Bucket {{`{{ $labels.bucket }}`}} of {{`{{ $labels.job }}`}} has used {{`{{ $value | humanizePercentage }}`}} of its quota, and refuses new data at 100%: delete data or raise the quota"
        - alert: ManykvBucketOverQuota
          expr: max by (job, namespace) (manykv_buckets_over_quota{ {{- $cluster -}} }) > 0
          for: 1m
          labels: { severity: critical }
          annotations:
            summary: "{{`{{ $labels.job }}`}} refuses new data in {{`{{ $value }}`}} of its buckets because of their quotas: 'manykv status' names them"
        - alert: ManykvSlowDisk
          # Unlike ManykvNodeSlow, this also fires if all disks are slow.
          expr: histogram_quantile(0.99, sum by (job, namespace, pod, le) (rate(manykv_log_commit_seconds_bucket{ {{- $cluster -}} }[5m]))) > 0.05
          for: 10m
          labels: { severity: warning }
          annotations:
            summary: "The disk of {{`{{ $labels.pod }}`}} takes {{`{{ $value | humanizeDuration }}`}} to sync a write"
        - alert: ManykvRefusedCalls
          expr: rate(manykv_refused_calls_total{ {{- $cluster -}} }[5m]) > 0
          for: 5m
          labels: { severity: warning }
          annotations:
            summary: "{{`{{ $labels.pod }}`}} refuses calls, because it is overloaded, over its memory limit or stopping"
        - alert: ManykvFailedRequests
          expr: sum by (job, namespace, pod, outcome) (rate(manykv_request_duration_seconds_count{ {{- $cluster }}, outcome=~"busy|unavailable|unknown"}[5m])) > 0
          for: 5m
          labels: { severity: warning }
          annotations:
            summary: "Requests to {{`{{ $labels.pod }}`}} fail as {{`{{ $labels.outcome }}`}}"
        - alert: ManykvNearByteLimit
          expr: manykv_admission_bytes{ {{- $cluster -}} } / ignoring (what) group_left () manykv_admission_limit_bytes{ {{- $cluster -}} } > 0.8
          for: 5m
          labels: { severity: warning }
          annotations:
            summary: "{{`{{ $labels.pod }}`}} is near its memory limit for {{`{{ $labels.what }}`}} and will refuse calls as busy"
        - alert: ManykvCertificateEnds
          expr: min by (job, namespace, pod, role) (manykv_certificate_expiry_timestamp_seconds{ {{- $cluster -}} }) - time() < 14 * 86400
          for: 1h
          labels: { severity: warning }
          annotations:
            summary: "The certificate ({{`{{ $labels.role }}`}}) of {{`{{ $labels.pod }}`}} expires in {{`{{ $value | humanizeDuration }}`}}"
        - alert: ManykvLogNotCut
          expr: manykv_log_bytes{ {{- $cluster -}} } > {{ mul 2 $journal }}
          for: 30m
          labels: { severity: warning }
          annotations:
            summary: "The log of {{`{{ $labels.pod }}`}} cannot be truncated: a disk is slow, or a replica is damaged"
        {{- if ((.Values.backup).follow).enabled }}
        {{- $follower := printf "job=\"%s-follower\", namespace=%q" (include "manykv.fullname" .) .Release.Namespace }}
        - alert: ManykvBackupBehind
          expr: manykv_backup_age_seconds{ {{- $follower -}} } > 120
          for: 5m
          labels: { severity: critical }
          annotations:
            summary: "Writes of the last {{`{{ $value | humanizeDuration }}`}} cannot be restored: read the log of {{`{{ $labels.pod }}`}}"
        - alert: ManykvBackupAbsent
          expr: absent(manykv_backup_age_seconds{ {{- $follower -}} })
          for: 5m
          labels: { severity: critical }
          annotations:
            summary: "{{`{{ $labels.job }}`}} is not running, or is not scraped, so new writes may not be backed up"
        - alert: ManykvBackupGap
          # The backup process counts the gap of its own restart before the first scrape, where increase() does not see it.
          expr: >-
            increase(manykv_backup_gaps_total{ {{- $follower -}} }[1h]) > 0
            or manykv_backup_gaps_total{ {{- $follower -}} } > 0 and time() - process_start_time_seconds{ {{- $follower -}} } < 3600
          labels: { severity: warning }
          annotations:
            summary: "{{`{{ $labels.job }}`}} has missed changes, so some moments cannot be restored: see 'manykv backup --list'"
        {{- end }}
{{- end }}
