package coordinator

import (
	"context"
	"errors"
	"iter"
	"slices"

	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/kv"
)

// Only a shard knows how large the values are that a write deletes or gives a TTL, and it refuses more than
// kv.MaxTouchedBytes. If the write need not be atomic, its refused keys are then sent again in halves. Each half
// is a new call, because the numbers of a call must always mean the same keys.

// doDivisible executes a write whose keys or changes are independent, and divides it as far as necessary. It
// returns the sum of the calls' values. After an error, a divided write cannot be retried.
func (w *writes) doDivisible(ctx context.Context, q wire.BatchRequest) (sum uint64, err error) {
	first := &call{BatchRequest: q}
	sum, err = w.next().start(ctx, first)
	failed, ok := errors.AsType[*kv.BatchError](err)
	if !ok || first.size == 1 || !mayDivide(failed) || !readsValues(q) {
		return sum, err
	}
	var refused []int
	for i, outcome := range failed.Outcomes {
		if outcome == kv.OutcomeNotApplied {
			refused = append(refused, i)
		}
	}
	sum = first.value
	for half := range halves(refused) { // in order, because several changes may have the same key
		value, err := w.doDivisible(ctx, subset(q, half))
		part, partly := errors.AsType[*kv.BatchError](err) // start has no other errors
		for n, i := range half {
			failed.Outcomes[i] = kv.OutcomeApplied
			if partly {
				failed.Outcomes[i] = part.Outcomes[n]
			}
		}
		if partly {
			return 0, &kv.BatchError{Op: failed.Op, Outcomes: failed.Outcomes, Err: part.Err}
		}
		sum += value
	}
	_, counted := w.path.(*Coordinator) // a node that coordinates for a client sends no count with an error
	if q.Op == wire.OpRemove && len(refused) < first.size && (first.short || !counted) {
		return 0, first.uncounted()
	}
	return sum, nil
}

// mayDivide reports whether a write was too large, and the outcome of each key is known.
func mayDivide(failed *kv.BatchError) bool {
	return errors.Is(failed, kv.ErrTooLarge) && !slices.Contains(failed.Outcomes, kv.OutcomeUnknown)
}

// readsValues reports whether a write may have been too large because of stored values.
func readsValues(q wire.BatchRequest) bool {
	return q.Op == wire.OpRemove || slices.ContainsFunc(q.Changes, func(c kv.Change) bool { return c.Do != kv.ChangeSet || c.TTL == kv.KeepTTL })
}

func halves[T any](all []T) iter.Seq[[]T] { return slices.Chunk(all, max((len(all)+1)/2, 1)) }

// subset returns the write of the keys or changes at some positions.
func subset(q wire.BatchRequest, positions []int) wire.BatchRequest {
	part := wire.BatchRequest{Op: q.Op, Bucket: q.Bucket}
	for _, i := range positions {
		if q.Changes != nil {
			part.Changes = append(part.Changes, q.Changes[i])
		} else {
			part.Keys = append(part.Keys, q.Keys[i])
		}
	}
	return part
}
