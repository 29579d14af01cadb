package coordinator

import (
	"context"
	"errors"

	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// SetOrdered makes a bucket ordered, or removes that option. When it returns nil, all shards know; their
// replicas then build or remove the index in the background. It returns kv.ErrNoSuchStore if there is no such bucket,
// and kv.ErrUnknown if the change may have been made, or some shards don't know yet. It is safe to call again.
func (c *Coordinator) SetOrdered(ctx context.Context, name string, ordered bool) error {
	_, err := c.buckets(ctx, orderBucket(name, ordered))
	return err
}

// SetOrdered is Coordinator.SetOrdered.
func (t *Through) SetOrdered(ctx context.Context, name string, ordered bool) error {
	_, err := t.buckets(ctx, orderBucket(name, ordered))
	return err
}

func orderBucket(name string, ordered bool) wire.BucketRequest {
	return wire.BucketRequest{Op: wire.BucketOrder, Name: name, ID: wire.OptionFlags(kv.BucketOptions{Ordered: ordered})}
}

// BucketInfo returns a bucket's options and, if it is ordered, the state of its index, for which it asks all
// nodes. It returns kv.ErrNoSuchStore if there is no such bucket.
func (c *Coordinator) BucketInfo(ctx context.Context, name string) (kv.BucketInfo, error) {
	return bucketInfo(ctx, name, c.buckets)
}

// BucketInfo is Coordinator.BucketInfo.
func (t *Through) BucketInfo(ctx context.Context, name string) (kv.BucketInfo, error) {
	return bucketInfo(ctx, name, t.buckets)
}

func bucketInfo(ctx context.Context, name string, ask func(context.Context, wire.BucketRequest) (wire.BucketAnswer, error)) (kv.BucketInfo, error) {
	a, err := ask(ctx, wire.BucketRequest{Op: wire.BucketInfo, Name: name})
	if !errors.Is(err, kv.ErrInvalid) {
		return wire.InfoOf(a.ID), err
	}
	// A cluster with older nodes has no ordered buckets.
	a, err = ask(ctx, wire.BucketRequest{Op: wire.BucketOpen, Name: name, ID: wire.KnowsHashTags})
	return kv.BucketInfo{BucketOptions: kv.BucketOptions{HashTags: a.ID&sharding.HashTags != 0}}, err
}

// bucketsError returns the error of a bucket operation, which says so if a node is too old for it.
func bucketsError(op wire.BucketOp, err error) error {
	if op > wire.BucketMake && cannotRead(err) {
		return errNoOrder
	}
	return err
}
