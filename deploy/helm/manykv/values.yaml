# Number of nodes; 0 is a pause. Each shard has three copies by default, so three or more nodes survive the loss of one.
# To survive the loss of two, install five or more nodes with `settings.replicas: 5`.
# An existing cluster ignores that setting: run `manykv shard replicas 5` instead.
replicas: 3
# Number of pods that form a new cluster, once all pods are up. A cluster of one node needs 1.
foundingNodes: 3

image:
  # Image built by `make image`, with its registry.
  repository: manykv
  # Tag; empty: the chart's appVersion.
  tag: latest
  pullPolicy: IfNotPresent
# Pull secrets, such as `[{name: registry}]`.
imagePullSecrets: []

# Name of all objects, the cluster and its nodes; empty: the release's.
fullnameOverride: ""

tls:
  # Source of certificates: `generated`, `certManager` or `existingSecret`.
  mode: generated
  generated:
    # Number of pods that get certificates: the most you will ever scale to.
    nodes: 64
    # When to renew certificates with less than a third of their lifetime left.
    schedule: 17 3 * * *
  certManager:
    issuer:
      # Issuer of the certificates; empty: the chart creates a CA for this cluster.
      name: ""
      kind: Issuer
      group: cert-manager.io
    # Secret with gossip.key, which cert-manager cannot create.
    gossipKeySecret: ""
  existingSecret:
    # Secret with ca.crt, gossip.key and, for each pod, POD.crt and POD.key; empty: manykv-certs, by the release's name.
    nodes: ""
    # Secret with client.toml and the files it names, for `helm test`; empty: manykv-client.
    client: ""

# A CA that nodes, backups and commands trust besides the public ones, such as that of an object store or a collector.
# It has no effect on the cluster's own certificates. A process notices a changed CA only after a restart.
privateCA:
  # ConfigMap or Secret with the CA's certificates, in PEM format. Set one of them.
  configMap: ""
  secret: ""
  # Key of the certificates. The other keys are not mounted.
  key: ca.crt

# Other settings of a node (docs/settings.md), such as `{journal_bytes: 1GiB}`. The chart sets addresses and files itself.
settings: {}
# Extra arguments of `manykv server`.
extraArgs: []
# Extra environment variables, such as `[{name: X, value: x}]`.
extraEnv: []

persistence:
  # Size of each node's volume: see docs/production.md#size-a-node.
  size: 10Gi
  # Empty: the cluster's default storage class, which may be too slow (docs/kubernetes.md#volumes). A new EKS cluster has none:
  # install the EBS CSI driver, and create a class with `type: gp3` and `volumeBindingMode: WaitForFirstConsumer`.
  storageClass: ""
  annotations: {}

# A node sizes its caches from the memory limit, and fills it as data arrives. Kubernetes also takes the limit as the request.
# If you have set `settings.memory`, it does not follow the limit: lower it first.
resources: {requests: {cpu: 250m}, limits: {memory: 1Gi}}

# Let nodes share a machine, whose loss can then lose data. Only for trials: see values-trial.yaml.
shareMachines: false

# Zone of all pods; empty: each pod's label topology.kubernetes.io/zone.
zone: ""
# Replace a node that lost its volume automatically. The data on the old volume is worthless afterwards.
autoReplace: false

# Time for a pod to move its replicas away when the cluster shrinks, or to wait while its stop would cost a shard its majority.
# An autoscaler may allow only ten minutes (docs/kubernetes.md#how-pods-stop).
terminationGracePeriodSeconds: 3600
# With `rollingUpdate: {partition: 2}`, only pod 2 and higher are upgraded.
updateStrategy: {type: RollingUpdate}

# The next five values apply to all pods: nodes, jobs, backups, commands and the test.
# A label that `affinity.podAntiAffinity` or `topologySpreadConstraints` mentions goes only to the nodes.
podLabels: {}
podAnnotations: {}
priorityClassName: ""
nodeSelector: {}
tolerations: []
# Further labels and annotations for the nodes' pods only, such as those that ask for scraping or a sidecar.
nodePodLabels: {}
nodePodAnnotations: {}
# Affinity of the nodes' pods. The chart adds the rule that gives each node its own machine.
affinity: {}
# Constraints instead of an even spread over zones and hosts. The rule above still applies.
topologySpreadConstraints: []
# To change `runAsUser` later, also set `fsGroupChangePolicy: Always`, because a node's files are private.
podSecurityContext:
  {runAsNonRoot: true, runAsUser: 65532, runAsGroup: 65532, fsGroup: 65532, fsGroupChangePolicy: OnRootMismatch, seccompProfile: {type: RuntimeDefault}}

podDisruptionBudget:
  enabled: true
  # Number of pods that may be down or evicted at once. Above 1, only the pods' own waiting protects the majority (docs/kubernetes.md#how-pods-stop).
  # To drain a machine while a pod is down, check that `manykv status` says that another node may fail, and set 2 meanwhile.
  maxUnavailable: 1

service:
  # Type of the Service for clients: `ClusterIP`, `NodePort` or `LoadBalancer`.
  type: ClusterIP
  nodePort: 0
  # `PreferSameZone` connects clients to a node in their zone, if one is ready. Before Kubernetes 1.34, use `PreferClose`.
  trafficDistribution: ""
  annotations: {}

api:
  # Serve the HTTP API and the console on port 8400 of the Service. Other pods have access only once the cluster has users.
  enabled: false
  # Use HTTPS, with the node's certificate. Browsers on other machines need it to log in.
  tls: false
  # Serve other pods even without users: anyone who reaches the port may read and write everything.
  open: false
  # Host names in URLs besides those of the Service, such as `[kv.example.com]`.
  hosts: []

redis:
  # Serve Redis clients, on port 6379 of the Service. Other pods have access only once the cluster has users.
  enabled: false
  # Use TLS, with the node's certificate.
  tls: false
  # Serve other pods even without users: anyone who reaches the port may read and write everything.
  open: false

backup:
  follow:
    # Back up all changes, for point-in-time restores (docs/backup.md#kubernetes). Shares the values from `target` on.
    enabled: false
    # How long moments stay restorable; empty: forever.
    keepFor: 7d
    # Extra arguments of `manykv backup --follow`, such as `[--rate=100MiB]`.
    extraArgs: []
  # Make full backups on a schedule, with or without `follow`.
  enabled: false
  # Cron schedule in the time zone of Kubernetes' controllers, usually UTC.
  schedule: 0 3 * * *
  # Number of this cluster's scheduled backups to keep; 0: all. Those of an earlier installation are never deleted.
  keep: 7
  # Extra arguments of the scheduled `manykv backup`, such as `[--verify, --rate=100MiB]`.
  extraArgs: []
  # `s3://BUCKET/DIRECTORY/`, or `/backups/` on the volume below.
  target: ""
  # Public keys to encrypt to, such as `[age1…]`; empty: no encryption.
  encryptTo: []
  # Secret with environment variables, such as AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.
  secret: ""
  # Service account that has a role on EKS, instead of keys; empty: the namespace's default.
  serviceAccount: ""
  # Claim of the volume for `/backups/`.
  persistentVolumeClaim: ""
  # Secret with client.toml and the files it names, of an admin of all buckets; empty: that of `helm test`.
  clientSecret: ""
  # Extra environment variables, such as `[{name: AWS_REGION, value: eu-central-1}]`.
  extraEnv: []
  # The backup process holds up to 160 MiB of changes, and its upload buffers. It needs more CPU time as the cluster takes more writes.
  resources: {requests: {cpu: 100m, memory: 256Mi}, limits: {cpu: "2", memory: 1Gi}}

commands:
  # Run an idle pod for commands such as `manykv import`, so that they don't use a node's memory (docs/kubernetes.md#run-commands).
  enabled: false
  # Claim of the volume for the working directory /work; empty: its files end with the pod.
  persistentVolumeClaim: ""
  # Secret with client.toml and the files it names; empty: that of `helm test`.
  clientSecret: ""
  # Secret with environment variables, such as AWS_ACCESS_KEY_ID or REDISCLI_AUTH.
  secret: ""
  # Secret with the private key of encrypted backups, mounted at /identity.
  identitySecret: ""
  # Service account that has a role on EKS; empty: the namespace's default.
  serviceAccount: ""
  # Extra environment variables, such as `[{name: AWS_REGION, value: eu-central-1}]`.
  extraEnv: []
  resources: {requests: {cpu: 100m, memory: 256Mi}, limits: {cpu: "2", memory: 1Gi}}

networkPolicy:
  enabled: false
  # Who may connect to the nodes, as NetworkPolicy peers; empty: everyone with a certificate.
  clients: []
  # Who may read metrics, which needs no certificate; empty: everyone.
  monitoring: []

# These need the Prometheus operator.
serviceMonitor:
  enabled: false
  interval: 30s
  labels: {}
prometheusRule:
  enabled: false
  labels: {}
dashboard:
  # Put Grafana's dashboard into a ConfigMap.
  enabled: false
  # Labels by which Grafana's sidecar finds it.
  labels: {grafana_dashboard: "1"}
