# Values for production: see docs/kubernetes.md#install. Pass this file before your own.

# A node that stalls for a second loses its leaderships. To choose the memory, see docs/production.md#size-a-node.
resources: {requests: {cpu: "1"}}
