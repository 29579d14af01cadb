package fault

import (
	"context"
	"errors"
	"slices"

	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// These faults spare the receipts of HTTP requests. A receipt is written before its request, to a shard
// that depends on a random key, so it would take the fault that was meant for the request.

// ShardFailed reports whether a node must turn away a part of a request, as if its shard had no leader.
func (in *Injector) ShardFailed(q *wire.Request, s sharding.Shard) bool {
	state, _ := in.current()
	failed := q.Level != kv.Stale && q.Bucket != kv.ReceiptsBucket && slices.Contains(state.FailedShards, s)
	if failed {
		in.meet(encounter{Kind: turnedAway, Shard: s})
	}
	return failed
}

// NoteRefusal is called with the reason why a node has refused a write. The injector may be nil.
func (in *Injector) NoteRefusal(err error) {
	if in != nil && errors.Is(err, kv.ErrNoSpace) && in.DisksFull() {
		in.meet(encounter{Kind: refusedWrite})
	}
}

// Wait waits for the results of proposed commands.
type Wait = func(context.Context) []wire.Result

// Propose calls propose for a part of a write, unless its request is lost. It hides the results whose
// answer is lost.
func (in *Injector) Propose(ctx context.Context, bucket uint64, p *wire.Part, propose func() (Wait, error)) (Wait, error) {
	if bucket == kv.ReceiptsBucket {
		return propose()
	}
	unanswered := make([]wire.Result, len(p.Commands))
	hide(unanswered, false, noAnswer) // other calls that share a lost request resend their commands
	if in.lose(ctx, Request, p, unanswered) {
		return func(context.Context) []wire.Result { return unanswered }, nil
	}
	wait, err := propose()
	if err != nil {
		return nil, err
	}
	return func(ctx context.Context) []wire.Result {
		results := wait(ctx)
		in.lose(ctx, Answer, p, results)
		return results
	}, nil
}

// Switch calls run to replace or rename a bucket, unless a shard has failed or the request is lost. The injector may be nil.
func (in *Injector) Switch(run func() error) error {
	switch {
	case in == nil:
		return run()
	case in.anyShardFailed():
		return wire.ErrSwitchUnavailable
	case in.loseSwitch(Request):
		return wire.ErrSwitchUnanswered
	}
	err := run()
	if err == nil && in.loseSwitch(Answer) {
		return wire.ErrSwitchUnanswered
	}
	return err
}

// anyShardFailed is ShardFailed for a request that needs all shards.
func (in *Injector) anyShardFailed() bool {
	state, _ := in.current()
	for _, s := range state.FailedShards {
		in.meet(encounter{Kind: turnedAway, Shard: s})
	}
	return len(state.FailedShards) > 0
}

func (in *Injector) loseSwitch(m Message) bool {
	_, l := in.current()
	return l != nil && l.Switches && l.Message == m && in.meet(encounter{Kind: mayLoseSwitch, Loss: l.Number})
}

// lose hides the results of the calls that lose a message, and reports whether there are any.
func (in *Injector) lose(ctx context.Context, m Message, p *wire.Part, results []wire.Result) (lost bool) {
	state, l := in.current()
	all, next := state.Lose == m, l != nil && l.Message == m
	if !all && !next {
		return false
	}
	for commands := p.Commands; len(results) > 0; {
		n := firstCall(commands)
		own := results[:min(n, len(results))]
		// After an election or a timeout, the caller resends its commands, and the fault waits for that copy.
		decided := m == Request || len(own) == n && !slices.ContainsFunc(own, isUndecided)
		final := decided && ctx.Err() == nil
		switch {
		case n < len(commands) && withdraws(commands[:n]): // the write that carries it counts
		case all:
			hide(own, final, noAnswer)
			lost = true
		case in.hits(ctx, l, p.Shard, commands[:n], final):
			hide(own, final, l.detail())
			lost = true
		}
		commands, results = commands[n:], results[len(own):]
	}
	return lost
}

// firstCall returns how many commands in a row belong to the call of the first.
func firstCall(commands [][]byte) (n int) {
	call := callOf(commands[0])
	for n < len(commands) && callOf(commands[n]) == call {
		n++
	}
	return n
}

func withdraws(commands [][]byte) bool {
	return !slices.ContainsFunc(commands, func(c []byte) bool { return !codec.Withdraws(c) })
}

func callOf(command []byte) callID {
	w, _ := codec.DecodeWrite(command) // the node has checked it
	return callID{w.Origin.Client, w.Origin.Seq}
}

func isUndecided(r wire.Result) bool {
	return r.Outcome == kv.OutcomeUnknown || r.Code == kv.CodeUnavailable || r.Code == kv.CodeBusy
}

func hide(results []wire.Result, final bool, detail string) {
	lost := wire.Result{Outcome: kv.OutcomeUnknown, Code: kv.CodeUnknown, Detail: detail}
	if final {
		lost.Code = wire.CodeTimeUp
	}
	for i := range results {
		results[i] = lost
	}
}
