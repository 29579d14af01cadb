package names

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/internal/bucketid"
	"github.com/manykv/manykv/kv"
)

// LookUp is admin.Buckets.LookUp for one name.
type LookUp func(ctx context.Context, op wire.BucketOp) (handle, origin uint64, err error)

// binding is the result of a lookup.
type binding struct {
	handle uint64 // 0 before the first lookup of a lazy Ref
	first  uint64 // see Ref.First
	origin uint64 // the first contents under the name; 0 in a Cache, which rebinds to any bucket
	// confirmed is set if a quorum has answered. Shards fence off replaced contents, but they drop a deleted bucket
	// one by one, so only the catalogue knows that an unconfirmed handle is not that of a deleted bucket.
	confirmed bool
}

// serves reports whether calls at a level may use the binding. Writes count as linearizable.
func (b *binding) serves(level kv.Level) bool {
	return b.confirmed || level == kv.Stale && b.handle != 0
}

// continues reports whether the name has stayed with the bucket of an earlier binding. A rename ends the name's
// origin. If the same contents return, they have the name now, or else they are its new origin.
func (b *binding) continues(earlier *binding) bool {
	id := bucketid.Of(earlier.handle)
	return earlier.handle == 0 || b.origin == earlier.origin || bucketid.Of(b.handle) == id || bucketid.Of(b.origin) == id
}

// lags reports whether the binding is from a replica that knows nothing newer than a handle.
func (b *binding) lags(handle uint64) bool {
	return !b.confirmed && bucketid.Of(b.handle) == bucketid.Of(handle) && bucketid.Stable(b.handle) <= bucketid.Stable(handle)
}

// errLagging means that a shard knows of a change that the reachable replicas of the catalogue lack.
var errLagging = fmt.Errorf("%w: the bucket was replaced, renamed or deleted, and no node that answers knows the result yet", kv.ErrUnavailable)

// quorumWait is how long a stale lookup waits for a quorum. Asking any replica at once would be faster in an outage,
// but in a healthy cluster, it could miss a change that the caller has just made.
const quorumWait = time.Second

// at looks the name up for a call at a level.
func (lookUp LookUp) at(ctx context.Context, level kv.Level) (*binding, error) {
	if level != kv.Stale {
		return lookUp.ask(ctx, wire.BucketOpen)
	}
	limit := quorumWait
	if deadline, ok := ctx.Deadline(); ok {
		limit = min(limit, time.Until(deadline)/2) // leave time for the second lookup and the read
	}
	confirming, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	found, err := lookUp.ask(confirming, wire.BucketOpen)
	if (errors.Is(err, kv.ErrUnavailable) || errors.Is(err, kv.ErrBusy)) && ctx.Err() == nil {
		return lookUp.ask(ctx, wire.BucketFind)
	}
	return found, err
}

func (lookUp LookUp) ask(ctx context.Context, op wire.BucketOp) (*binding, error) {
	handle, origin, err := lookUp(ctx, op)
	if err != nil {
		return nil, err
	}
	return &binding{handle: handle, origin: origin, confirmed: op == wire.BucketOpen}, nil
}
