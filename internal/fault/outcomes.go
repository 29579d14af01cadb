package fault

import (
	"context"
	"slices"

	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// These faults spare the receipts of HTTP requests. A receipt is written before its request, to a shard
// that depends on a random key, so it would take the fault that was meant for the request.

// ShardFailed reports whether a node must turn away a part of a request, as if its shard had no leader.
func (in *Injector) ShardFailed(q *wire.Request, s sharding.Shard) bool {
	in.mu.Lock()
	defer in.mu.Unlock()
	return q.Level != kv.Stale && q.Bucket != kv.ReceiptsBucket && slices.Contains(in.state.FailedShards, s)
}

// callID identifies a write in all its shards, and in all its copies.
type callID struct{ client, seq uint64 }

// Message is one of the two messages of a write. If either is lost, the outcome is unknown.
type Message uint8

// The messages.
const (
	Request Message = iota + 1 // without it, the write is not applied
	Answer                     // without it, the write is applied all the same
)

// loss is the loss of one write's messages.
type loss struct {
	message Message
	keys    []string         // only shards that get one of these keys are hit; none: all shards are
	call    callID           // zero until a write has matched
	shards  []sharding.Shard // these have been hit, and serve a retry
}

// LoseNext loses a message of the next write, once in each shard. With keys, it waits for a write of
// one of them, and spares the shards that get none of them. It replaces an earlier such fault.
func (in *Injector) LoseNext(m Message, keys []string) {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.loss = &loss{message: m, keys: slices.Clone(keys)}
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
	hide(unanswered, false) // other calls that share a lost request resend their commands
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

// lose hides the results of the calls that lose a message, and reports whether there are any.
func (in *Injector) lose(ctx context.Context, m Message, p *wire.Part, results []wire.Result) (lost bool) {
	in.mu.Lock()
	defer in.mu.Unlock()
	all, next := in.state.Lose == m, in.loss != nil && in.loss.message == m
	if !all && !next {
		return false
	}
	for commands := p.Commands; len(results) > 0; {
		call, n := firstCall(commands)
		own := results[:min(n, len(results))]
		// After an election or a timeout, the caller resends its commands, and the fault waits for that copy.
		decided := m == Request || len(own) == n && !slices.ContainsFunc(own, isUndecided)
		final := decided && ctx.Err() == nil
		if all || in.loss.hits(call, p.Shard, commands[:n], final) {
			hide(own, final)
			lost = true
		}
		commands, results = commands[n:], results[len(own):]
	}
	return lost
}

// hits reports whether a call loses its message in a shard. Only a final answer uses up the fault.
func (l *loss) hits(call callID, s sharding.Shard, commands [][]byte, final bool) bool {
	otherCall := l.call != callID{} && l.call != call
	otherKeys := len(l.keys) > 0 && !slices.ContainsFunc(commands, l.hasKey)
	if otherCall || otherKeys || slices.Contains(l.shards, s) {
		return false
	}
	if final {
		l.call, l.shards = call, append(l.shards, s)
	}
	return true
}

func (l *loss) hasKey(command []byte) bool {
	w, _ := kv.DecodeWrite(command) // the node has checked it
	for {
		key, _, ok := w.Next()
		if !ok || slices.Contains(l.keys, string(key)) {
			return ok
		}
	}
}

// firstCall returns the call of the first command, and how many commands in a row belong to it.
func firstCall(commands [][]byte) (call callID, n int) {
	call = callOf(commands[0])
	for n < len(commands) && callOf(commands[n]) == call {
		n++
	}
	return call, n
}

func callOf(command []byte) callID {
	w, _ := kv.DecodeWrite(command) // the node has checked it
	return callID{w.Origin.Client, w.Origin.Seq}
}

func isUndecided(r wire.Result) bool {
	return r.Outcome == kv.OutcomeUnknown || r.Code == kv.CodeUnavailable || r.Code == kv.CodeBusy
}

func hide(results []wire.Result, final bool) {
	lost := wire.Result{Outcome: kv.OutcomeUnknown, Code: kv.CodeUnknown, Detail: "no answer"}
	if final {
		lost.Code = wire.CodeTimeUp
	}
	for i := range results {
		results[i] = lost
	}
}
