package replica

import (
	"errors"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/fsm"
	"github.com/manykv/manykv/kv"
)

// notOwner is the error of a committed command whose keys do not belong to the shard: the caller's
// map is stale.
const notOwner = "the shard does not own the slot of a key"

// outcomeOf returns the result of a proposal, given its future's error and the state machine's
// response. This is the only place that interprets Raft's errors; all that are not listed here mean
// an unknown outcome.
func outcomeOf(err error, response any) wire.Result {
	switch {
	case err == nil:
		return appliedResult(response)
	case errors.Is(err, raft.ErrNotLeader),
		errors.Is(err, raft.ErrLeadershipTransferInProgress),
		errors.Is(err, raft.ErrEnqueueTimeout):
		// Returned only before the entry reaches the log.
		return wire.Result{Outcome: kv.OutcomeNotApplied, Code: kv.CodeUnavailable, Detail: err.Error()}
	default:
		// ErrLeadershipLost: a later leader may commit the entry. An error of the log store: the
		// entry may be on this disk and be committed later. ErrRaftShutdown: it may be committed
		// but not applied here. Other errors: unknown.
		return wire.Result{Outcome: kv.OutcomeUnknown, Code: kv.CodeUnknown, Detail: err.Error()}
	}
}

// appliedResult interprets the state machine's response to a committed entry.
func appliedResult(response any) wire.Result {
	result, ok := response.(fsm.Result)
	switch {
	case !ok:
		return wire.Result{Outcome: kv.OutcomeUnknown, Code: kv.CodeUnknown, Detail: "the state machine gave no result"}
	case result.Err == nil:
		return wire.Result{Outcome: kv.OutcomeApplied, Replayed: result.Replayed, Value: result.Value, Detail: string(result.KeyResults)}
	case errors.Is(result.Err, fsm.ErrForgotten):
		// The command was answered before, but the result is no longer stored.
		return wire.Result{Outcome: kv.OutcomeUnknown, Forgotten: true, Code: kv.CodeUnknown, Detail: result.Err.Error()}
	case errors.Is(result.Err, fsm.ErrOutOfOrder):
		return wire.Result{Outcome: kv.OutcomeNotApplied, Code: kv.CodeUnavailable, Detail: result.Err.Error()}
	case errors.Is(result.Err, fsm.ErrNotOwner):
		return wire.Result{Outcome: kv.OutcomeNotApplied, Code: kv.CodeUnavailable, Detail: notOwner}
	case kv.CodeOf(result.Err) == kv.CodeUnknown:
		// The machine did not reject the command but failed (it was closed, or the disk failed).
		// The entry is committed, and the other replicas apply it.
		return wire.Result{Outcome: kv.OutcomeUnknown, Code: kv.CodeUnknown, Detail: result.Err.Error()}
	default:
		return wire.Result{Outcome: kv.OutcomeNotApplied, Replayed: result.Replayed, Code: kv.CodeOf(result.Err), Detail: result.Err.Error(), Value: result.Value}
	}
}
