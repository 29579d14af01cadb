package backup

import (
	"context"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/sharding"
)

// expectedSize returns maxSize for a cluster.
func expectedSize(ctx context.Context, from source) (int64, error) {
	nodes, err := from.Nodes(ctx)
	if err != nil {
		return 0, err
	}
	status, err := from.Status(ctx)
	if err != nil {
		return 0, err
	}
	return maxSize(nodes, status), nil
}

// unknownSize is assumed if no node reports how much data it has.
const unknownSize = 640 << 30

// maxSize returns a size that a backup is unlikely to exceed: twice the disk space of one copy of
// the data, which is compressed, too. Shards that are started again are in the backup more than
// once.
func maxSize(m *sharding.Map, nodes []client.Status) int64 {
	var bytes, answers int64
	for _, n := range nodes {
		if n.Status != nil {
			bytes += int64(n.Status.StoreBytes)
			answers++
		}
	}
	if answers == 0 {
		return unknownSize
	}
	replicas := m.Replicas
	for _, g := range m.Groups { // they have fewer while the number is being raised
		replicas = min(replicas, max(len(g.Replicas), 1))
	}
	return 2 * bytes / answers * int64(len(nodes)) / int64(min(replicas, len(nodes)))
}
