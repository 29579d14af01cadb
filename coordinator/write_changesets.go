package coordinator

import (
	"context"
	"errors"

	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// ChangeSet has changes of one slot that are made atomically, and their result.
type ChangeSet struct {
	Changes []kv.Change // at least one
	Err     error
}

// changeClass is what change sets must have in common to share a command. A shard refuses a command as
// a whole, and should not refuse a set for a reason that cannot apply to it.
type changeClass struct {
	shard   sharding.Shard
	checks  bool // may conflict
	adds    bool // needs disk space
	copies  bool // needs disk space for a while
	hashes  bool // needs a newer format version
	waiting int  // tells sets apart while there is no map
}

// sharedChange is a command for several change sets.
type sharedChange struct {
	sets    []*ChangeSet
	changes []kv.Change
	size    int
}

// ChangeEach makes change sets that have no key in common, in any order, and sets the error of each as
// Change would return it. The sets of a shard share commands, so kv.ErrConflict may be due to another set.
func (g *GatewayWriter) ChangeEach(ctx context.Context, bucket uint64, sets []ChangeSet) {
	limits, m := g.c.cfg.Limits, g.c.Map()
	var commands []*sharedChange
	open := make(map[changeClass]*sharedChange)
	for i := range sets {
		set := &sets[i]
		var size int
		size, set.Err = checkAtomic(limits, bucket, set.Changes)
		if set.Err != nil {
			continue
		}
		class := changeClass{waiting: i}
		if m != nil {
			class = classOf(m.ShardOfKey(bucket, set.Changes[0].Key), set.Changes)
		}
		c := open[class]
		if c == nil || c.size+size > limits.EntryBytes-kv.CommandOverhead || len(c.changes)+len(set.Changes) > limits.BatchKeys {
			c = new(sharedChange)
			open[class], commands = c, append(commands, c)
		}
		c.sets = append(c.sets, set)
		c.changes = append(c.changes, set.Changes...)
		c.size = c.size + size
	}
	wait.EachLimited(len(commands), maxConcurrent, func(i int) { g.change(ctx, bucket, commands[i]) })
}

func classOf(shard sharding.Shard, changes []kv.Change) changeClass {
	class := changeClass{shard: shard}
	for i := range changes {
		c := &changes[i]
		class.checks = class.checks || c.Check
		class.adds = class.adds || c.Do == kv.ChangeSet
		class.copies = class.copies || c.Do == kv.ChangeTTL
		class.hashes = class.hashes || c.Type == kv.TypeHash
	}
	return class
}

// change makes one command. If its shard is split meanwhile, each successor applies its own share or
// none of it, which keeps the keys of a slot together. A command that is too large is divided (write_halves.go).
func (g *GatewayWriter) change(ctx context.Context, bucket uint64, c *sharedChange) {
	_, err := g.next().do(ctx, wire.BatchRequest{Op: wire.OpChange, Bucket: bucket, Changes: c.changes})
	failed, ok := errors.AsType[*kv.BatchError](err) // do has no other errors
	if !ok {
		return
	}
	outcomes := failed.Outcomes
	var refused []*ChangeSet
	for _, set := range c.sets {
		if own := outcomes[:len(set.Changes)]; !allAre(own, kv.OutcomeApplied) {
			set.Err = ownError(wire.OpChange, set.Changes[0].Key, own, failed.Err)
			refused = append(refused, set)
		}
		outcomes = outcomes[len(set.Changes):]
	}
	if len(c.sets) == 1 || !mayDivide(failed) {
		return
	}
	for half := range halves(refused) {
		smaller := &sharedChange{sets: half}
		for _, set := range half {
			set.Err = nil
			smaller.changes = append(smaller.changes, set.Changes...)
		}
		g.change(ctx, bucket, smaller)
	}
}
