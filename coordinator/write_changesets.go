package coordinator

import (
	"context"
	"errors"

	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/internal/resend"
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
	shard  sharding.Shard
	checks bool // may conflict
	adds   bool // needs disk space
	copies bool // needs disk space for a while
	alone  int  // tells sets apart that have an Absence, or while there is no map
}

// sharedChange is a command for several change sets.
type sharedChange struct {
	sets []*ChangeSet
	keys int
	size int
}

// ChangeEach makes change sets that have no key in common, in any order, and sets the error of each as
// Change would return it. The sets of a shard share commands, so kv.ErrConflict may be due to another set.
// ErrExisted never is. A set that is too large for one command has a call of its own.
func (g *GatewayWriter) ChangeEach(ctx context.Context, bucket uint64, sets []ChangeSet) {
	if g.swapBatch(ctx, bucket, sets) {
		return
	}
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
		class := changeClass{alone: i + 1}
		if m != nil && !hasAbsence(set.Changes) {
			class = classOf(m.ShardOfKey(bucket, set.Changes[0].Key), set.Changes)
		}
		c := open[class]
		if c == nil || c.size+size > limits.EntryBytes-kv.CommandOverhead || c.keys+len(set.Changes) > limits.BatchKeys {
			c = new(sharedChange)
			open[class], commands = c, append(commands, c)
		}
		c.sets = append(c.sets, set)
		c.keys += len(set.Changes)
		c.size = c.size + size
	}
	wait.EachLimited(len(commands), maxConcurrent, func(i int) { g.change(ctx, bucket, commands[i].sets) })
}

func classOf(shard sharding.Shard, changes []kv.Change) changeClass {
	class := changeClass{shard: shard}
	for i := range changes {
		c := &changes[i]
		class.checks = class.checks || c.Check
		class.adds = class.adds || c.Do == kv.ChangeSet
		class.copies = class.copies || c.Do == kv.ChangeTTL
	}
	return class
}

// change makes change sets with one command, or with several if that is too large.
func (g *GatewayWriter) change(ctx context.Context, bucket uint64, sets []*ChangeSet) {
	resend.Write{
		Size: len(sets),
		Send: func(positions []int) error {
			err := g.changeTogether(ctx, bucket, resend.Pick(sets, positions))
			if len(positions) > 1 && kv.CodeOf(err) == kv.CodeTooLarge {
				return err
			}
			return nil // these sets have their final errors, which must not stop the others
		},
		Divides: func(error) bool { return true },
	}.Run()
}

// changeTogether sends one command, and sets the error of each set. Its own error has one outcome
// for each set. If the shard is split meanwhile, each successor applies its own share or none of
// it, which keeps the keys of a slot together.
func (g *GatewayWriter) changeTogether(ctx context.Context, bucket uint64, sets []*ChangeSet) error {
	changes := make([]kv.Change, 0, len(sets))
	for _, set := range sets {
		set.Err = nil
		changes = append(changes, set.Changes...)
	}
	_, err := g.doChange(ctx, bucket, changes)
	failed, ok := errors.AsType[*kv.BatchError](err) // doChange has no other errors on a node
	if !ok {
		return nil
	}
	bySet := &kv.BatchError{Op: failed.Op, Err: failed.Err}
	outcomes := failed.Outcomes
	for _, set := range sets {
		own := outcomes[:len(set.Changes)]
		outcomes = outcomes[len(own):]
		if !allAre(own, kv.OutcomeApplied) {
			set.Err = ownError(wire.OpChange, set.Changes[0].Key, own, failed.Err)
		}
		bySet.Outcomes = append(bySet.Outcomes, own[0])
	}
	return bySet
}
