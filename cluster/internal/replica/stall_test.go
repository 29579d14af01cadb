package replica_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/manykv/manykv/cluster/internal/replica"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// The followers of a child answer heartbeats but take no entries, so it keeps its leader and commits nothing. Its
// clients give up and try again. The parent, which has the same leader, must still take large writes.
func TestAStalledShardLeavesMemoryToOthers(t *testing.T) {
	testkit.Slow(t)
	const budget, valueBytes = 4 << 20, 200 << 10
	for name, pause := range map[string]time.Duration{"a burst": time.Millisecond, "a trickle": time.Second} {
		t.Run(name, func(t *testing.T) {
			inSim(t, func(t *testing.T, c *probedCluster) {
				c.split()
				leader, followers := c.others()
				writes := leader.set.Config().Writes
				writes.MaxBytes = budget
				write := func(s sharding.Shard, count int, timeout time.Duration) error {
					pair := kv.Pair{Key: "k", Value: make([]byte, valueBytes)}
					for c.newestMap().ShardOfKey(1, pair.Key) != s {
						pair.Key += "k"
					}
					return writeWithin(leader.set.Get(s), timeout, count, pair)
				}
				for _, n := range followers {
					n.refused.Store(uint32(childShard))
				}
				var err error
				for range 2 * budget / valueBytes {
					err = write(childShard, 1, pause)
				}
				if !leader.set.Get(childShard).Leads() || !errors.Is(err, kv.ErrBusy) && !errors.Is(err, kv.ErrUnavailable) {
					t.Errorf("the last write to the stalled shard returns %v, want a refusal by its leader", err)
				}
				if used := writes.Used(); used > budget/4 {
					t.Errorf("the stalled shard has gathered %d bytes", used)
				}
				if small := writeWithin(leader.set.Get(childShard), pause, 1, kv.Pair{Key: "k"}); errors.Is(small, kv.ErrBusy) {
					t.Errorf("large writes have crowded out a small one: %v", small)
				}
				if err := write(parentShard, 6, time.Second); err != nil {
					t.Errorf("a write to the healthy shard: %v", err)
				}
				for _, n := range followers {
					n.refused.Store(0)
				}
				c.eventually(func() string {
					if err := write(childShard, 1, time.Second); err != nil {
						return err.Error()
					}
					return ""
				})
			})
		})
	}
}

// writeWithin proposes some commands that set a pair. It returns nil if they are applied in time.
func writeWithin(r *replica.Replica, timeout time.Duration, count int, pair kv.Pair) error {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	var commands [][]byte
	for range count {
		commands = append(commands, codec.AppendSet(nil, codec.Origin{}, 1, []kv.Pair{pair}))
	}
	wait, err := r.Propose(ctx, commands)
	if err != nil {
		return err
	}
	switch results := wait(ctx); {
	case len(results) == 0: // dropped before it was proposed
		return kv.ErrUnavailable
	case len(results) < count || results[count-1].Outcome != kv.OutcomeApplied:
		return kv.ErrUnknown
	}
	return nil
}
