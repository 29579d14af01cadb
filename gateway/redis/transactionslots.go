package redis

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// dividedBatch is a transaction whose keys are in several slots, and which is executed slot by slot.
type dividedBatch struct {
	bucket uint64
	slots  map[uint16]*atomicBatch
}

// executeBySlot executes the commands of each slot in order and atomically. Each command gets its own reply, or an
// error if it was not applied.
func (c *conn) executeBySlot(ctx context.Context, bucket uint64, b *batch) error {
	if slices.ContainsFunc(b.ops, func(o operation) bool { return o.cmd.writes }) {
		var err error
		if bucket, err = c.s.createBucket(ctx, c.db); err != nil { // a key's slot depends on the bucket's id
			return err
		}
	}
	d := &dividedBatch{bucket: bucket, slots: make(map[uint16]*atomicBatch)}
	for i := range b.ops {
		if err := d.add(&b.ops[i], b.keys[b.ops[i].from:b.ops[i].to]); err != nil {
			return err
		}
	}
	read, written := c.touched(b)
	c.remember(read)
	var kept atomic.Int64
	wait.EachLimited(slices.Collect(maps.Values(d.slots)), groupsAtOnce, func(s *atomicBatch) { s.err = s.execute(ctx, c, bucket, &kept) })
	c.wrote(written)
	seen := &view{kept: &kept, most: 2 * int64(c.s.cfg.Limits.AnswerBytes)}
	for i := range b.ops {
		o := &b.ops[i]
		err := d.failure(o, b.keys[o.from:o.to])
		if err == nil && o.out == nil && o.cmd.act != nil { // executed by several slots
			o.out = o.act(seen, o.before, c.out.v3)
			err = seen.err
		}
		if err != nil {
			o.out = &reply{}
			c.fail(o.out, err)
		}
	}
	c.answerTransaction(b)
	return nil
}

func (d *dividedBatch) slotOf(key string) *atomicBatch {
	slot := sharding.SlotOf(sharding.HashString(d.bucket, key))
	if d.slots[slot] == nil {
		d.slots[slot] = &atomicBatch{}
	}
	return d.slots[slot]
}

// add assigns a command to the slot of its keys. If its keys are in several slots and independent of each other, it
// divides the command.
func (d *dividedBatch) add(whole *operation, keys []string) error {
	if len(keys) == 0 || whole.cmd.unpaired(whole.args) {
		return nil
	}
	if sameSlot(d.bucket, keys) {
		d.slotOf(keys[0]).add(keys, whole.args, func(p []*pair, args [][]byte, out *reply) error {
			whole.out = out
			return whole.cmd.act(p, args, out)
		})
		return nil
	}
	kind := whole.cmd.blindWrite(whole.args).kind
	if whole.cmd.writes && kind == readsFirst {
		return replyError("EXECABORT " + strings.TrimPrefix(errSlots(whole.cmd.name).Error(), "ERR "))
	}
	// The reply is computed from the state of each key before the command.
	different, same := distinct(keys)
	before := make([]pair, len(different))
	for _, place := range same {
		whole.before = append(whole.before, &before[place])
	}
	known := make([]bool, len(different))
	for k, key := range keys {
		at := whole.cmd.keys.first + k*whole.cmd.keys.step
		args := append([][]byte{whole.args[0]}, whole.args[at:at+whole.cmd.keys.step]...)
		looks := kind != setsPairs && !known[same[k]]
		known[same[k]] = true
		d.slotOf(key).add([]string{key}, args, func(p []*pair, args [][]byte, out *reply) error {
			if looks {
				p[0].load()
				before[same[k]].now = p[0].now
			}
			if !whole.cmd.writes {
				return nil
			}
			return whole.cmd.act(p, args, out)
		})
	}
	return nil
}

func (s *atomicBatch) add(keys []string, args [][]byte, act func(p []*pair, args [][]byte, out *reply) error) {
	from := len(s.keys)
	s.keys = append(s.keys, keys...)
	s.ops = append(s.ops, operation{cmd: &command{act: act}, args: args, from: from, to: len(s.keys)})
}

// failure returns why a command was not applied to all of its keys, or may not have been.
func (d *dividedBatch) failure(whole *operation, keys []string) error {
	outcomes := make([]kv.Outcome, len(keys))
	var failed error
	for i, key := range keys {
		err := d.slotOf(key).err
		switch {
		case err == nil:
			outcomes[i] = kv.OutcomeApplied
			continue
		case errors.Is(err, kv.ErrUnknown):
			outcomes[i] = kv.OutcomeUnknown
		default:
			outcomes[i] = kv.OutcomeNotApplied
		}
		if failed == nil || outcomes[i] == kv.OutcomeUnknown {
			failed = err
		}
	}
	if failed == nil || sameSlot(d.bucket, keys) {
		return failed
	}
	switch { // both errors say that nothing was changed, which is only true within a slot
	case errors.Is(failed, errConflicts):
		failed = kv.ErrConflict
	case errors.Is(failed, errReadTooMuch):
		failed = kv.ErrTooLarge
	}
	return &kv.BatchError{Op: whole.cmd.name, Outcomes: outcomes, Err: failed}
}
