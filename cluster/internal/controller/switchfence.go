package controller

import (
	"context"
	"encoding/binary"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/manykv/manykv/cluster/internal/peer"
	"github.com/manykv/manykv/fsm/catalogue"
	"github.com/manykv/manykv/internal/testhook/failpoint"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/sharding"
)

// Carrying out a switch. Readers of the bucket wait from the first fence until the names have changed, so the
// pauses are short. Only memory records which shards have a fence: a new leader sends them all again.

const (
	// switchTick is how soon a new leader of the meta group finds a pending switch.
	switchTick = 100 * time.Millisecond
	// switchPoll is how often a waiting caller checks whether a switch is complete.
	switchPoll = 5 * time.Millisecond
	// maxOpenWait is how long a request to open a bucket waits for a switch. Its caller then asks again.
	maxOpenWait = 500 * time.Millisecond
	// fenceTimeout limits one call to a shard, and fencePause separates such calls.
	fenceTimeout = 2 * time.Second
	fencePause   = 20 * time.Millisecond
	// fencesAtOnce is how many shards are asked in parallel. They share the syncs of their logs.
	fencesAtOnce = 512
)

// finishSwitches carries out the pending switches while this node leads the meta group.
func (c *Controller) finishSwitches(ctx context.Context) {
	tick := time.NewTicker(switchTick)
	defer tick.Stop()
	var hold holdTimer
	for {
		select {
		case <-tick.C:
		case <-c.switched:
		case <-ctx.Done():
			return
		}
		if !c.leads() {
			continue
		}
		pending, err := c.cfg.Catalogue.PendingSwitch()
		if err == nil && pending.Renames != nil && !hold.lasts(pending, c.cfg.Peers.Patience(maxHold)) {
			err = c.finishSwitch(ctx, pending)
		}
		if err != nil {
			c.cfg.Logger.Debug("a switch of buckets is not complete yet", "because", err)
		}
	}
}

// fenceShards fences the buckets of a switch one after the other. The source comes last, because
// its fence may admit plain handles again, which must not see it while a shard still serves the target.
func (c *Controller) fenceShards(ctx context.Context, w catalogue.Switch) error {
	for _, r := range w.Renames {
		err := eachShard(ctx, w.Shards, func(ctx context.Context, s sharding.Shard) error { return c.fenceShard(ctx, s, r.Fence()) })
		if err != nil {
			return err
		}
		failpoint.Point("cluster.switch.step")
	}
	return nil
}

// finishSwitch fences the buckets, and then changes their names or ends their hold.
func (c *Controller) finishSwitch(ctx context.Context, w catalogue.Switch) error {
	if err := c.fenceShards(ctx, w); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, c.cfg.Peers.Patience(decideTimeout))
	defer cancel()
	if _, err := c.decide(ctx, catalogue.AppendEndSwitch(nil, w)); err != nil {
		return err
	}
	if w.Held() != 0 {
		c.cfg.Logger.Warn("a conversion did not finish in time, so its bucket is no longer held", "bucket", w.Source().From)
		return nil
	}
	c.cfg.Logger.Info("bucket renamed", "from", w.Source().From, "to", w.Source().To, "replaced", w.Source().Predecessor != 0)
	return nil
}

// fenceShard passes a fence to a shard. It keeps trying for as long as this node leads the meta group.
func (c *Controller) fenceShard(ctx context.Context, s sharding.Shard, f catalogue.Fence) error {
	request := f.Append(binary.BigEndian.AppendUint32([]byte{peer.WireVersion}, uint32(s)))
	for {
		attempt, cancel := context.WithTimeout(ctx, c.cfg.Peers.Patience(fenceTimeout))
		err := c.askShard(attempt, s, peer.MethodFence, request)
		cancel()
		if err == nil || !wait.For(ctx, fencePause) || !c.leads() {
			return err
		}
	}
}

// DecodeFenceRequest decodes the request of peer.MethodFence:
//
//	version u8 · shard u32 · fence (catalogue.Fence)
func DecodeFenceRequest(b []byte) (sharding.Shard, catalogue.Fence, error) {
	d := peer.NewDecoder(b)
	return sharding.Shard(d.U32()), catalogue.DecodeFence(d), d.Finish()
}

// eachShard calls ask for all data shards in parallel. The first error cancels the other calls.
func eachShard(ctx context.Context, shards int, ask func(context.Context, sharding.Shard) error) error {
	all, ctx := errgroup.WithContext(ctx)
	all.SetLimit(fencesAtOnce)
	for i := range shards {
		all.Go(func() error { return ask(ctx, sharding.Shard(i+1)) })
	}
	return all.Wait()
}
