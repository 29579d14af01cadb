package watch

import (
	"context"
	"slices"

	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// ShardEvents holds changes in one shard, for Follow.
type ShardEvents struct {
	Shard  sharding.Shard // beginning with 1
	Shards int            // number of shards
	Events []kv.Event     // in the order of the shard's log, without values; empty: no change for some seconds
	// Missed means that all later changes will be reported, but earlier ones may be missing. It is
	// set in the first ShardEvents of each shard, and after events were forgotten.
	Missed bool
}

// Positions returns the position of the newest change of each shard, or FromNow for unavailable
// shards. All changes in a bucket that is created later come after these positions.
func (c *Service) Positions(ctx context.Context) ([]wire.WatchPart, error) {
	t, err := c.router.Table(ctx)
	if err != nil {
		return nil, err
	}
	parts := fromNow(t.Map)
	asks := newRequests(ctx, c, &wire.WatchRequest{Wait: watchWait, Most: maxAnswerBytes, Parts: slices.Clone(parts)})
	defer asks.stop()
	if err := asks.positions(ctx, parts, false); err != nil {
		return nil, err
	}
	return parts, nil
}

// fromNow returns the parts of a watch that begins now.
func fromNow(m *sharding.Map) []wire.WatchPart {
	parts := extend(m, nil)
	for i := range parts {
		parts[i].After = wire.FromNow
	}
	return parts
}

// Follow reports which keys of a bucket change after the given positions, or from now on if there
// are none. It is for a node that passes the changes on to many clients. It returns when ctx ends
// or the bucket is deleted, renamed or replaced; the error says which.
//
// Events of one shard never wait for a shard without a leader, and a shard from which nothing
// arrives for long is unreachable. Follow requests no more events while tell runs.
func (c *Service) Follow(ctx context.Context, bucket uint64, after []wire.WatchPart, tell func(ShardEvents)) error {
	t, err := c.router.Table(ctx)
	if err != nil {
		return err
	}
	parts := extend(t.Map, slices.Clone(after))
	if after == nil {
		parts = fromNow(t.Map)
	}
	asks := newRequests(ctx, c, &wire.WatchRequest{Bucket: bucket, Wait: watchWait, Most: maxAnswerBytes, KeysOnly: true, Parts: begun(t.Map, parts)})
	defer asks.stop()
	for {
		answers, err := asks.next(ctx)
		if err == nil && ctx.Err() != nil { // this node's own replicas answer even then
			err = context.Cause(ctx)
		}
		if err != nil {
			return err
		}
		m := c.router.Map()
		parts = extend(m, parts)
		for i := range answers {
			a := &answers[i]
			p := partOf(parts, a.Shard)
			if a.Gone {
				p.After = wire.FromNow
			} else {
				missed := p.After == wire.FromNow
				p.After = a.Next
				tell(ShardEvents{Shard: a.Shard, Shards: len(parts), Events: a.Events, Missed: missed})
			}
			asks.todo = append(asks.todo, *p)
		}
		asks.todo = append(asks.todo, beginChildren(m, parts)...)
	}
}
