package redis

import (
	"errors"
	"iter"
	"math"
	"slices"

	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/gateway/redis/values"
	"github.com/manykv/manykv/internal/chunk"
	"github.com/manykv/manykv/internal/resp"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/kv"
)

// usualSumBytes is the size of the reply to an increment whose sum has five digits.
const usualSumBytes = len(":12345\r\n")

func integerReply(n int64) []byte {
	var out resp.Writer
	out.Integer(n)
	return out.Buf
}

// shareOneSet reports whether operations only set pairs, all with the same TTL. One write then keeps the pairs of each
// slot in order.
func shareOneSet(ops []*operation) bool {
	return !slices.ContainsFunc(ops, func(o *operation) bool {
		w, first := o.blind(), ops[0].blind()
		return w.Kind != values.SetsPairs || w.TTL != first.TTL || w.Deadline != first.Deadline
	})
}

// set sets the pairs of operations, each of which gets the outcomes of its own pairs.
func (s *step) set(ops []*operation) {
	keys := 0
	for _, o := range ops {
		keys += len(o.keys)
	}
	pairs := make([]kv.Pair, 0, keys)
	for _, o := range ops {
		if err := s.c.s.checkKeys(o.keys); err != nil {
			o.finish(err)
			continue
		}
		c := &o.calls[0]
		for i, key := range o.keys {
			pairs = append(pairs, kv.Pair{Key: key, Value: c.args[c.blind.First+2*i]})
		}
	}
	err := s.inBatches("set-many", len(pairs), func(i int) int { return len(pairs[i].Key) + len(pairs[i].Value) }, func(from, to int) error {
		return s.setPairs(pairs[from:to], &ops[0].calls[0].blind)
	})
	batch, partly := errors.AsType[*kv.BatchError](err)
	at := 0
	for _, o := range ops {
		if o.done {
			continue
		}
		own := err
		if partly && len(batch.Outcomes) == len(pairs) {
			own = errorOf(batch, batch.Outcomes[at:at+len(o.keys)])
		}
		o.calls[0].reply, at = o.calls[0].blind.Reply, at+len(o.keys)
		o.finish(own)
	}
}

// setPairs writes one batch. Only changes can have a deadline.
func (s *step) setPairs(pairs []kv.Pair, w *values.BlindWrite) error {
	ctx, cancel := s.c.context()
	defer cancel()
	if w.Deadline == 0 {
		return s.c.s.cfg.Store.Write.SetManyFor(ctx, s.bucket, pairs, w.TTL)
	}
	changes := make([]kv.Change, len(pairs))
	for i, p := range pairs {
		changes[i] = kv.Change{Key: p.Key, Do: kv.ChangeSet, Value: p.Value, TTL: w.TTL, Deadline: w.Deadline}
	}
	return s.c.s.cfg.Store.Write.ChangeMany(ctx, s.bucket, changes)
}

// errorOf returns the error for the part of a write with these outcomes; nil if that part was applied.
func errorOf(batch *kv.BatchError, outcomes []kv.Outcome) error {
	if !slices.ContainsFunc(outcomes, func(o kv.Outcome) bool { return o != kv.OutcomeApplied }) {
		return nil
	}
	return &kv.BatchError{Op: batch.Op, Outcomes: outcomes, Err: batch.Err}
}

func (s *step) remove(o *operation) {
	keys, removed := o.keys, 0
	if s.c.s.checkKeys(keys) != nil {
		keys = slices.DeleteFunc(slices.Clone(keys), s.c.s.tooLong)
	}
	err := s.inBatches("remove-many", len(keys), func(i int) int { return len(keys[i]) }, func(from, to int) error {
		ctx, cancel := s.c.context()
		defer cancel()
		n, err := s.c.s.cfg.Store.Write.Remove(ctx, s.bucket, keys[from:to])
		removed += n
		return err
	})
	o.calls[0].reply = integerReply(int64(removed))
	o.finish(err)
}

// inBatches writes n keys in as many batches as the limits require, and stops at the first error. That error has
// the outcomes of all n keys.
func (s *step) inBatches(op string, n int, bytes func(i int) int, write func(from, to int) error) error {
	for from, to := range s.c.s.batches(n, bytes) {
		err := write(from, to)
		if err == nil {
			continue
		}
		batch, sent := errors.AsType[*kv.BatchError](err)
		if from == 0 && (to == n || !sent) {
			return err
		}
		whole := &kv.BatchError{Op: op, Outcomes: slices.Repeat([]kv.Outcome{kv.OutcomeNotApplied}, n), Err: err}
		for i := range from {
			whole.Outcomes[i] = kv.OutcomeApplied
		}
		if sent {
			copy(whole.Outcomes[from:], batch.Outcomes)
			whole.Op, whole.Err = batch.Op, batch.Err
		}
		return whole
	}
	return nil
}

// batches divides n items of the given sizes into ranges within the limits of a batch.
func (s *Server) batches(n int, bytes func(i int) int) iter.Seq2[int, int] {
	limits := &s.cfg.Limits
	return chunk.Slice(n, limits.BatchKeys, limits.BatchBytes, func(i int) (int, int) { return 1, bytes(i) })
}

// sum returns what a unit adds to its key; false unless it only increments one key. All numbers have the same sign,
// so the sum overflows exactly if one of the steps does.
func (u *unit) sum() (sum int64, ok bool) {
	for i, o := range u.ops {
		w := o.blind()
		switch {
		case w.Kind != values.AddsNumber || o.keys[0] != u.ops[0].keys[0]:
			return 0, false
		case i == 0:
		case w.Delta < 0 && (sum >= 0 || w.Delta < math.MinInt64-sum), w.Delta >= 0 && (sum < 0 || w.Delta > math.MaxInt64-sum):
			return 0, false
		}
		sum += w.Delta
	}
	return sum, true
}

// increment adds to each unit's key the sum of its commands' numbers, and replies to each command as if it had run
// alone.
func (s *step) increment(units []*unit) {
	each := make([]coordinator.Increment, len(units))
	for i, u := range units {
		each[i].Key = u.ops[0].keys[0]
		each[i].Delta, _ = u.sum()
	}
	ctx, cancel := s.c.context()
	defer cancel()
	s.c.s.cfg.Store.Write.IncrementEach(ctx, s.bucket, each)
	var refused []*unit
	replies := resp.Writer{Buf: make([]byte, 0, len(units)*usualSumBytes)}
	for i, u := range units {
		sum, err := each[i].Sum-each[i].Delta, each[i].Err
		// Not a number, an overflow, or an invalid key: reading the value tells which, and for which commands.
		if (errors.Is(err, kv.ErrInvalid) || errors.Is(err, kv.ErrTooLarge)) && !errors.Is(err, kv.ErrUnknown) {
			refused = append(refused, u)
			continue
		}
		for _, o := range u.ops {
			sum += o.calls[0].blind.Delta
			from := len(replies.Buf)
			replies.Integer(sum)
			o.calls[0].reply = slices.Clip(replies.Buf[from:])
			o.finish(err)
		}
	}
	wait.EachLimited(len(refused), jobsAtOnce, func(i int) { s.recordResult(refused[i], s.atomically(refused[i])) })
}
