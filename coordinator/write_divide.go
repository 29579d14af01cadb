package coordinator

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/resend"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// Only a shard knows how large the values are that a write deletes or gives a TTL, and it refuses more than
// kv.MaxTouchedBytes. If the write need not be atomic, its refused keys are then sent again in halves. Each half
// is a new call, because the numbers of a call must always mean the same keys.
//
// A shard remembers only codec.MaxCallResults results of a call, so a write that needs more is divided too.

// errTooManyResults refuses a write that needs too many results, before any of it is sent.
var errTooManyResults = fmt.Errorf("%w: more than %d commands of changes for one shard", kv.ErrTooLarge, codec.MaxCallResults)

// checkResults returns an error if a shard might run out of room for the results of a call, and refuse the rest.
func (w *writeCall) checkResults() error {
	for _, p := range w.parts {
		if len(p.commands) <= codec.MaxCallResults {
			continue
		}
		results := 0
		for _, c := range p.commands[:len(p.commands)-1] { // nothing follows the last one
			if codec.KindOf(c.bytes) == codec.KindChange {
				results++
			}
		}
		if results >= codec.MaxCallResults {
			return errTooManyResults
		}
	}
	return nil
}

// checkResultsAhead is checkResults for an encoded call that a node will cut. That node cannot check it, because it
// does not know whether another one has sent a copy.
func (w *writeCall) checkResultsAhead(m *sharding.Map, limits kv.Limits) error {
	if w.Op != wire.OpEach && w.Op != wire.OpRemove {
		return nil
	}
	// Two consecutive commands hold more than fits into one, so a small call cannot have too many.
	packed := len(w.request) + w.size*(codec.ChangeOverhead+2*binary.MaxVarintLen32)
	if packed <= (codec.MaxCallResults/2-1)*(w.EntryBytes-kv.CommandOverhead) {
		return nil
	}
	trial := &writeCall{BatchRequest: w.BatchRequest, size: w.size, known: w.known}
	trial.cut(m, limits)
	if err := trial.assign(m); err != nil {
		return err
	}
	return trial.checkResults()
}

// doDivisible executes a write whose keys or changes are independent, and divides it as far as
// necessary. It returns the sum of the calls' values.
func (w *writes) doDivisible(ctx context.Context, q wire.BatchRequest) (sum uint64, err error) {
	var last *writeCall
	counted := true // sum has the values of all applied commands
	failure := resend.Write{
		Op:   q.Op.String(),
		Size: q.Size(),
		Send: func(positions []int) error {
			last = &writeCall{BatchRequest: subset(q, positions)}
			_, err := w.next().start(ctx, last)
			sum += last.value
			if err != nil && slices.Contains(last.known, wire.Applied) {
				_, direct := w.path.(*Coordinator) // a node that coordinates for a client sends no count with an error
				counted = counted && direct && last.count != countIncomplete
			}
			return err
		},
		Divides: func(refusal error) bool {
			return errors.Is(refusal, errTooManyResults) || errors.Is(refusal, kv.ErrTooLarge) && readsValues(last.BatchRequest)
		},
	}.Run()
	switch {
	case failure != nil:
		return 0, failure.Err()
	case q.Op == wire.OpRemove && !counted:
		return 0, uncounted(q.Op, q.Size())
	}
	return sum, nil
}

// readsValues reports whether a write may have been too large because of stored values.
func readsValues(q wire.BatchRequest) bool {
	return q.Op == wire.OpRemove || slices.ContainsFunc(q.Changes, func(c kv.Change) bool { return c.Do != kv.ChangeSet || c.TTL == kv.KeepTTL })
}

// subset returns the write of the keys or changes at some positions.
func subset(q wire.BatchRequest, positions []int) wire.BatchRequest {
	if q.Changes != nil {
		q.Changes = resend.Pick(q.Changes, positions)
	} else {
		q.Keys = resend.Pick(q.Keys, positions)
	}
	if q.Deltas != nil {
		q.Deltas = resend.Pick(q.Deltas, positions)
	}
	return q
}
