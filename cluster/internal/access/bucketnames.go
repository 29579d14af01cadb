package access

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/manykv/manykv/cluster/internal/peer"
	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// maxBucketNames limits the names that a node caches. There is room for all buckets, because every request needs its own.
const maxBucketNames = kv.MaxBuckets

// bucketNames caches the names of buckets by their IDs, which never change. A name is "" if the node only knows that the bucket exists.
type bucketNames struct {
	mu   sync.RWMutex
	byID map[uint64]string
}

func (b *bucketNames) get(id uint64) (name string, exists bool) {
	b.mu.RLock()
	defer b.mu.RUnlock()
	name, exists = b.byID[id]
	return name, exists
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

// CheckBuckets returns kv.ErrNoSuchStore if a client's request has a bucket ID that this cluster does not know. Shards accept
// any ID that they have not dropped, so they would acknowledge writes through a handle from before a restore.
func (c *Checker) CheckBuckets(ctx context.Context, method byte, request []byte) error {
	if c.cfg.Dir.Version() < kv.IdentityVersion { // older nodes name a bucket only while the meta group has a majority
		return nil
	}
	_, ids, _ := requestBuckets(make([]uint64, 0, 1), method, request) // the handler reports a malformed request
	for _, id := range ids {
		if _, exists := c.names.get(id); exists || id == 0 { // the handler refuses bucket 0
			continue
		}
		if err := c.checkBucket(ctx, id); err != nil {
			return err
		}
	}
	return nil
}

// checkBucket asks the meta group about a bucket. Shards must keep serving while that is down, so the bucket's
// pairs on this node then prove that it exists.
func (c *Checker) checkBucket(ctx context.Context, id uint64) error {
	asking, cancel := context.WithTimeout(ctx, peer.ConfirmTimeout)
	defer cancel()
	_, err := c.bucketName(asking, id)
	if errors.Is(err, kv.ErrUnavailable) && c.cfg.HasPairs(ctx, id) {
		c.names.put(id, "")
		return nil
	}
	return err
}

// requestBuckets appends the IDs of the buckets that a request reads, writes or watches, and returns the role that it needs.
func requestBuckets(dst []uint64, method byte, request []byte) (kv.Role, []uint64, error) {
	switch method {
	case wire.MethodParts, wire.MethodBatch, wire.MethodRead, wire.MethodList:
		op, ids, err := wire.RequestBuckets(dst, method, request)
		if op.Reads() {
			return kv.RoleRead, ids, err
		}
		return kv.RoleWrite, ids, err
	case wire.MethodWatch:
		q, err := wire.DecodeWatchRequest(request)
		if err != nil {
			return kv.RoleRead, nil, err
		}
		return kv.RoleRead, append(dst, q.Bucket), nil
	default:
		return kv.RoleRead, dst, nil
	}
}

// bucketName returns the name of the bucket with an ID. It returns kv.ErrNoSuchStore if there is
// none, or none any more.
func (c *Checker) bucketName(ctx context.Context, id uint64) (string, error) {
	if name, _ := c.names.get(id); name != "" {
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
		return "", fmt.Errorf("%w: id %d was deleted, or is from before a restore; open the bucket again", kv.ErrNoSuchStore, id)
	}
	c.names.put(id, name)
	return name, nil
}

// ServeBucketName serves bucketName. Any replica of the meta group can name a bucket, but only its leader can tell that
// there is none. It then returns "".
func (c *Checker) ServeBucketName(ctx context.Context, request []byte) (name string, err error) {
	_, id, err := peer.DecodeLeaderRequest(request)
	if err != nil {
		return "", err
	}
	if name, err = c.cfg.Catalogue.BucketName(id); err == nil && name != "" {
		return name, nil
	}
	err = c.cfg.Confirmed(ctx, func() error {
		name, err = c.cfg.Catalogue.BucketName(id)
		return err
	})
	return name, err
}
