package access

import (
	"context"
	"fmt"
	"sync"

	"github.com/manykv/manykv/cluster/internal/peer"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// maxBucketNames limits the names that a node caches to some MiB.
const maxBucketNames = 10_000

// bucketNames caches the names of buckets by their IDs, which never change.
type bucketNames struct {
	mu   sync.RWMutex
	byID map[uint64]string
}

func (b *bucketNames) get(id uint64) string {
	b.mu.RLock()
	defer b.mu.RUnlock()
	return b.byID[id]
}

func (b *bucketNames) put(id uint64, name string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.byID == nil {
		b.byID = make(map[uint64]string)
	}
	for other := range b.byID {
		if len(b.byID) < maxBucketNames {
			break
		}
		delete(b.byID, other)
	}
	b.byID[id] = name
}

// bucketName returns the name of the bucket with an ID. It returns kv.ErrNoSuchStore if there is
// none, or none any more: the shards would accept writes to an ID that a later bucket may get.
func (c *Checker) bucketName(ctx context.Context, id uint64) (string, error) {
	if name := c.names.get(id); name != "" {
		return name, nil
	}
	name, err := c.cfg.Catalogue.BucketName(id)
	if err != nil || name == "" { // this node's catalogue may be behind or damaged
		name, err = c.cfg.Peers.AskLeader(ctx, sharding.Meta, peer.MethodBucketName, peer.AppendLeaderRequest(nil, sharding.Meta, id))
		if err != nil {
			err = fmt.Errorf("%w: the name of bucket %d: %w", kv.ErrUnavailable, id, err)
		}
	}
	if err != nil {
		return "", err
	}
	if name == "" {
		return "", fmt.Errorf("%w: id %d", kv.ErrNoSuchStore, id)
	}
	c.names.put(id, name)
	return name, nil
}

// ServeBucketName serves bucketName if this node leads the meta group. It returns "" if there is no
// such bucket.
func (c *Checker) ServeBucketName(ctx context.Context, request []byte) (name string, err error) {
	_, id, err := peer.DecodeLeaderRequest(request)
	if err != nil {
		return "", err
	}
	err = c.cfg.Confirmed(ctx, func() error {
		name, err = c.cfg.Catalogue.BucketName(id)
		return err
	})
	return name, err
}
