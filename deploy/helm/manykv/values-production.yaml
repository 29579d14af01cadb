# Values for production: see docs/kubernetes.md#production-values. Each node needs its own machine with this much room.

# Kubernetes evicts a pod last if it stays within its request. Raise both sizes together (docs/production.md#size-a-node).
resources: {requests: {cpu: "1", memory: 1Gi}, limits: {memory: 1Gi}}

# A pod stays Pending rather than share a machine with another node in its namespace. An autoscaler then adds a machine.
affinity:
  podAntiAffinity:
    requiredDuringSchedulingIgnoredDuringExecution:
      - topologyKey: kubernetes.io/hostname
        labelSelector:
          matchLabels: {app.kubernetes.io/name: manykv, app.kubernetes.io/component: node}
