package coordinator

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"go.opentelemetry.io/otel/trace"

	"github.com/manykv/manykv/coordinator/route"
	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/internal/seededbug"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// The path of a write: Session.SetMany (session.go) numbers the call and passes it to execute. batch.run then
// repeats next, split, send and merge, which follow here in that order. A node serves each request in
// cluster/internal/requests/writes.go.

// writeAttempts is how many times longer a write waits for one node than a read does. Sending a
// read twice costs little, but sending a write twice costs a log entry.
const writeAttempts = 2

// writeBatch is one execution of a call. The call itself may outlive it, for a Retry.
type writeBatch struct {
	batch
	call *call

	halted error            // why no more commands are started; unlike after a fatal error, those in doubt are still resolved
	full   []sharding.Shard // shards that lack disk space, and are not asked again
	alone  bool             // the write no longer shares requests with others (write_share.go)
	wide   bool             // the write is new and goes to most shards, so it may share requests with writes to others
}

// execute sends a call to its shards. It returns why the call ended before the outcome of every key
// was final, or nil if all are.
func (c *Coordinator) execute(ctx context.Context, w *call) error {
	copied, err := c.reserveCopies(ctx, w)
	if err != nil {
		return err
	}
	if copied > 0 {
		defer c.cfg.Copies.Give(copied)
	}
	b := &writeBatch{call: w, batch: batch{c: c, op: w.Op, bucket: w.Bucket, size: w.size, attempt: writeAttempts * c.cfg.AttemptTimeout}}
	if w.resolveOnly {
		b.halted = errNotBegun
	}
	traced, span := b.begin(ctx)
	b.run(traced, b)
	span.end(b.ended(!b.left()))
	w.doubtPreceding()
	w.short = w.counts && slices.ContainsFunc(w.parts, (*part).awaitsCount)
	switch {
	case b.fatal != nil:
		return b.fatal
	case w.resolveOnly && w.refusal != nil:
		return w.refusal
	case b.left() && (b.halted == nil || errors.Is(b.halted, errNotBegun)):
		return w.timeUp(ctx, b.lastErr)
	default:
		return b.halted
	}
}

func (b *writeBatch) next() step {
	switch {
	case !b.left():
		return stop
	case !b.call.began.IsZero() && b.call.pastRetryWindow():
		b.fail(errPastRetryWindow)
		return stop
	default:
		return retry
	}
}

// left reports whether any command remains to be sent.
func (b *writeBatch) left() bool {
	return b.call.parts == nil || slices.ContainsFunc(b.call.parts, func(p *part) bool { return len(b.toSend(p)) > 0 })
}

// split groups the rest of a write by the nodes that lead its shards. Commands are numbered
// within their lane: with other lanes they would be new, and could be applied a second time. So a
// write is cut again only while no shard can have received any part of it.
func (b *writeBatch) split(t *route.Table) []*exchange {
	w := b.call
	if w.Layout != t.Layout && !w.pinned && w.neverSent() {
		w.Layout, w.lanes = t.Layout, nil
	}
	if w.Layout != t.Layout {
		b.fail(fmt.Errorf("%w: the shards' ranges have changed since the write began", kv.ErrUnavailable))
		return nil
	}
	if w.lanes == nil {
		w.cut(t.Map, b.c.cfg.Limits)
		w.parts, w.shards = nil, 0
	}
	if w.shards != t.Shards {
		if err := w.assign(t.Map); err != nil { // cannot happen: these are its own commands
			b.fail(err)
			return nil
		}
		w.shards = t.Shards
	}
	var exchanges []*exchange
	sent := 0
	for _, p := range w.parts {
		if p.sent = b.toSend(p); len(p.sent) > 0 {
			exchanges = addPart(exchanges, t.Leader(p.shard), p)
			sent++
		}
	}
	b.wide = sent > 1 && 3*sent >= 2*len(t.Map.Groups) && w.neverSent()
	return exchanges
}

// toSend returns the commands of a part for the next round.
func (b *writeBatch) toSend(p *part) []*command {
	if slices.Contains(b.full, p.shard) {
		return nil
	}
	return p.toSend(b.halted != nil)
}

// send sends the commands for one node as one request. Small writes may share it (write_share.go).
func (b *writeBatch) send(ctx context.Context, x *exchange, span trace.SpanContext) (*wire.Answer, error) {
	slices.SortFunc(x.parts, func(a, b *part) int { return cmp.Compare(a.shard, b.shard) })
	deadline, _ := ctx.Deadline() // exchange has set a deadline
	r := writeRequest{parts: make([]writePart, len(x.parts)), deadline: deadline, span: span}
	size := 0
	for i, p := range x.parts {
		r.parts[i] = writePart{shard: p.shard, commands: p.sent}
		for _, c := range p.sent {
			size += len(c.bytes)
		}
	}
	key := writeKey{node: x.node, epoch: x.epoch, splits: x.splits, op: b.op, bucket: b.bucket}
	left := time.Until(deadline)
	// A traced request is sent alone, so that its span shows only its own work.
	if b.alone || span.IsSampled() || size > maxGroupedBytes || left < minGroupingTime || x.node == b.c.cfg.Self {
		return b.c.ask(ctx, x.node, wire.AppendTrace(encodeWrites(key, r.parts), span))
	}
	answer, err := b.sendShared(ctx, key, r, size, left)
	if err != nil {
		return nil, err
	}
	x.refusedTogether = answer.shared && slices.ContainsFunc(answer.Parts, func(a wire.PartAnswer) bool { return route.IsFinalRefusal(a.Status, a.Code) })
	return answer.Answer, nil
}

// merge records the outcome of each command. A request that may have arrived, but got no answer, leaves its
// commands in doubt, and the next round sends them again.
func (b *writeBatch) merge(t *route.Table, exchanges []*exchange) {
	for _, x := range exchanges {
		b.alone = b.alone || x.refusedTogether
		if x.err != nil {
			if b.noteFailure(t, x); sentOutcome(b.op, x.err) != kv.OutcomeNotApplied {
				b.markInDoubt(x.parts...)
			}
			continue
		}
		for n, p := range x.parts {
			if a := b.noteAnswer(t, x, n); a == nil {
				b.markInDoubt(p)
			} else {
				b.takeResults(p, a, x.refusedTogether)
			}
		}
	}
	if b.tooBusy() && b.halted == nil {
		b.halted = b.busyErr
	}
}

// takeResults records the answer to one part. Each proposed command has a result;
// the commands after them were certainly not proposed. refusedTogether means that a refusal may be
// for another write in the request, so this one is retried alone.
func (b *writeBatch) takeResults(p *part, a *wire.PartAnswer, refusedTogether bool) {
	if len(a.Results) > len(p.sent) {
		b.lastErr = fmt.Errorf("shard %d returned %d results for %d commands", p.shard, len(a.Results), len(p.sent))
		b.markInDoubt(p)
		return
	}
	for n := range a.Results {
		r := &a.Results[n]
		switch {
		case r.Outcome == kv.OutcomeApplied:
			b.call.note(p.sent[n], wire.Applied)
			switch {
			case p.sent[n].counted:
			case b.call.counts:
				b.call.value += r.Value
				p.sent[n].counted = true
			case len(p.sent[n].positions) == 0:
			case b.call.sums != nil:
				b.call.sums[p.sent[n].positions[0]] = int64(r.Value)
			default:
				b.call.value = r.Value
			}
		case finalResult(r):
			b.call.note(p.sent[n], wire.Refused)
			b.refuse(b.refusalOf(p, r))
		case r.Outcome == kv.OutcomeNotApplied:
			if err := r.Code.Err(r.Detail); err != nil {
				b.lastErr = fmt.Errorf("shard %d: %w", p.shard, err)
			}
			if !b.retryable(r.Code, r.Detail) {
				b.fail(r.Code.Err(r.Detail))
			}
		case r.Forgotten:
			b.call.note(p.sent[n], wire.Forgotten)
			b.fail(fmt.Errorf("%w: shard %d: %s", kv.ErrUnknown, p.shard, r.Detail))
		case seededbug.On(seededbug.LostPart):
			b.call.note(p.sent[n], wire.Applied)
		default:
			b.call.note(p.sent[n], wire.InDoubt)
			b.lastErr = fmt.Errorf("shard %d: %s", p.shard, r.Detail)
		}
	}
	switch {
	case a.Status != wire.StatusRefused || len(a.Results) == len(p.sent) || b.retryable(a.Code, a.Detail) || refusedTogether:
		// Nothing is final: the next round sends what remains.
	case a.Code == kv.CodeNoSpace: // the other shards can still settle their commands in doubt
		b.halted, b.full = a.Code.Err(a.Detail), append(b.full, p.shard)
	default:
		b.fail(a.Code.Err(a.Detail))
	}
}

// refusalOf returns the error of a command that the state machine refused.
func (b *writeBatch) refusalOf(p *part, r *wire.Result) error {
	if r.Code == kv.CodeConflict && b.op == wire.OpSwap {
		return fmt.Errorf("%w: the key has version %d, want %d", kv.ErrConflict, r.Value, b.call.Version)
	}
	return fmt.Errorf("shard %d: %w", p.shard, r.Code.Err(r.Detail))
}

// refuse records that no more commands may be started. The outcome of commands in doubt is still
// determined.
func (b *writeBatch) refuse(err error) {
	if b.halted == nil {
		b.halted = err
	}
	if b.call.refusal == nil {
		b.call.refusal = err
	}
}

// markInDoubt records that the commands of this round may have been applied.
func (b *writeBatch) markInDoubt(parts ...*part) {
	for _, p := range parts {
		for _, c := range p.sent {
			b.call.note(c, wire.InDoubt)
		}
	}
}
