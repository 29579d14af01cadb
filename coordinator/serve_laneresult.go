package coordinator

import (
	"cmp"

	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/kv"
)

// notProposed is the result of a command that no shard has received, although later commands have a result.
var notProposed = wire.Result{Outcome: kv.OutcomeNotApplied, Code: kv.CodeUnavailable, Detail: "not proposed yet"}

// laneResult merges the results that the shards of a lane have for their shares of one command.
type laneResult struct {
	proposed   bool         // to at least one shard
	open       *wire.Result // one that may change, or notProposed
	final      *wire.Result // one that will not; a refusal if there is one
	applied    bool         // at least one shard has applied its share, or has forgotten whether it did
	value      uint64       // sum: all but one are 0, unless they are numbers of deleted pairs
	keyResults string       // the results of single keys from all shards
}

// add adds the result of one shard; nil if it has not received its share.
func (m *laneResult) add(r *wire.Result) {
	switch {
	case r == nil:
		m.open = cmp.Or(m.open, &notProposed)
		return
	case !finalResult(r) && !r.Forgotten:
		if m.open == nil || r.Outcome == kv.OutcomeUnknown {
			m.open = r
		}
	case m.final == nil || m.final.Outcome == kv.OutcomeApplied:
		m.final = r
	}
	m.proposed = true
	m.applied = m.applied || r.Outcome == kv.OutcomeApplied || r.Forgotten
	m.value += r.Value
	if r.Outcome == kv.OutcomeApplied {
		m.keyResults += r.Detail
	}
}

// addCount adds the result of a shard that has none of the keys, and was only asked for its count. Once that
// result is final, it says nothing about the outcome.
func (m *laneResult) addCount(r *wire.Result) {
	if !finalResult(r) {
		m.add(r)
		return
	}
	m.proposed = true
	if r.Outcome == kv.OutcomeApplied {
		m.value += r.Value
	}
}

// result returns the result of the command. It is only final once all shards have processed their
// shares. Until then, it is unknown if any shard may have applied its own.
func (m *laneResult) result() wire.Result {
	switch {
	case m.open == nil && m.applied && m.final.Code == kv.CodeNoSpace:
		// A client that cancels also knows about splits. With the new map, it learns the outcome of each share.
		return wire.Result{Outcome: kv.OutcomeUnknown, Code: kv.CodeUnknown, Detail: "some shards of the lane have applied it, and others have cancelled it"}
	case m.open == nil && m.applied && m.final.Outcome == kv.OutcomeNotApplied:
		// For example, the bucket was deleted meanwhile. No outcome is true of all keys, and a retry cannot change that.
		return wire.Result{Forgotten: true, Code: kv.CodeUnknown, Detail: "only some shards of the lane have applied it: " + m.final.Detail}
	case m.open == nil:
		r := *m.final
		if r.Outcome == kv.OutcomeApplied {
			r.Value, r.Detail = m.value, m.keyResults
		}
		return r
	case m.final == nil:
		return *m.open
	default:
		return wire.Result{Outcome: kv.OutcomeUnknown, Code: kv.CodeUnknown, Detail: "some shards of the lane have not answered yet: " + m.open.Detail}
	}
}
