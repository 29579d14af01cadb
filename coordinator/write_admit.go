package coordinator

import (
	"context"
	"fmt"
	"slices"
	"time"

	"go.opentelemetry.io/otel/trace"

	"github.com/manykv/manykv/coordinator/route"
	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/internal/admission"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// This file connects writes to the coordinator's throttle. Package admission explains the rules.

const (
	// throttledRetries is how often a write asks the throttle again. The pauses keep callers that
	// retry at once from spinning.
	throttledRetries = 2
	// stalledRounds is how often a write tries a stalled shard before it needs memory to wait: enough
	// to find the leader if the shard has recovered.
	stalledRounds = 5
	// stalledShare is the fraction of Config.Copies for writes that wait for stalled shards.
	stalledShare = 8
)

var errThrottled = fmt.Errorf("%w: writes arrive faster than their shards can commit them", kv.ErrBusy)

// mayBeThrottled reports whether a write is certainly new.
func (w *writeCall) mayBeThrottled() bool { return w.phase != callSettling && w.source != fromReceipt }

// admit waits briefly until the throttle admits a new write to all its shards, or refuses it.
func (c *Coordinator) admit(ctx context.Context, w *writeCall) error {
	if !c.throttle.Active() || !w.mayBeThrottled() {
		return nil
	}
	sizes := w.bytesByShard(c.Map()) // there is a map, since writes have been sent
	var backoff route.Backoff
	for retries := 0; c.throttled(w.Bucket, sizes, retries == 0); retries++ {
		if retries == throttledRetries || !backoff.Wait(ctx, false) {
			return errThrottled
		}
	}
	return nil
}

// throttled reports whether the throttle refuses any part of a write. It asks about all of them,
// because each shard counts its refusals.
func (c *Coordinator) throttled(bucket uint64, bytesByShard []int64, first bool) (refused bool) {
	for shard, bytes := range bytesByShard {
		if bytes > 0 && !c.throttle.Admits(sharding.Shard(shard), bucket, admission.ClassOf(bytes, 1), first) {
			refused = true
		}
	}
	return refused
}

// bytesByShard estimates the size of each part of a write, without encoding it.
func (w *writeCall) bytesByShard(m *sharding.Map) []int64 {
	sizes := make([]int64, len(m.Groups)+1)
	for i := range w.size {
		sizes[m.ShardOfKey(w.Bucket, w.key(i))] += w.rawBytes(i)
	}
	return sizes
}

func (w *writeCall) rawBytes(i int) int64 { return int64(len(w.key(i)) + w.valueBytes(i)) }

// classOf returns the class of a part, which must be the one that admit asks about.
func (w *writeCall) classOf(p *part, encodedBytes int64) admission.Class {
	if !w.mayBeThrottled() { // a Retry no longer has its keys and values
		return admission.ClassOf(encodedBytes, 1)
	}
	var bytes int64
	for _, c := range p.sent {
		for _, i := range c.positions {
			bytes += w.rawBytes(i)
		}
	}
	return admission.ClassOf(bytes, 1)
}

// openTickets tells the throttle about the parts of the first round. If a shard splits later, its
// ticket stays open until the execution ends.
func (b *writeBatch) openTickets(parts []*part) {
	if b.tickets != nil {
		return
	}
	now := time.Now()
	b.tickets = make([]admission.Ticket, len(parts))
	for i, p := range parts {
		var bytes int64
		for _, c := range p.sent {
			bytes += int64(len(c.bytes))
		}
		class := b.call.classOf(p, bytes)
		b.tickets[i] = admission.Ticket{Shard: p.shard, Bucket: b.call.Bucket, Class: class, Bytes: bytes, Began: now}
		p.ticket = &b.tickets[i]
	}
	b.c.throttle.Begin(b.tickets)
}

// release ends what an execution holds: its tickets, and its memory for waiting.
func (b *writeBatch) release() {
	if b.tickets != nil {
		b.c.throttle.End(b.tickets)
	}
	if b.waitingBytes > 0 {
		b.c.waiting.Give(b.waitingBytes)
	}
}

// send sends the request to one node. The throttle learns the answer at once, because the round may
// wait much longer for another node.
func (b *writeBatch) send(ctx context.Context, x *exchange, span trace.SpanContext) (*wire.Answer, error) {
	answer, err := b.sendRequest(ctx, x, span)
	if err != nil || len(answer.Parts) != len(x.parts) {
		return answer, err
	}
	for i, p := range x.parts {
		if p.ticket != nil && isCommitted(&answer.Parts[i], len(p.sent)) {
			b.c.throttle.Close(p.ticket)
		}
	}
	return answer, nil
}

func isCommitted(a *wire.PartAnswer, commands int) bool {
	return len(a.Results) == commands && finalResult(&a.Results[commands-1])
}

// limitBusy runs after each round, and decides whether a write that met a busy node is retried.
// After a long wait in a queue, the next attempt may wait longer. Without time for that, it would
// only risk an unknown outcome.
func (b *writeBatch) limitBusy() {
	waited := b.busyErr != nil && time.Since(b.roundBegan) > b.attempt/slowShare
	if waited {
		b.wasSlow = true
	}
	outOfTime := waited && !b.deadline.IsZero() && time.Until(b.deadline) < b.attempt/2
	if (b.tooBusy() || outOfTime) && !b.settling() {
		b.settleCause = b.busyErr
	}
}

// limitWaiting runs after each round. A waiting write holds memory, also in the gateway that
// received it. So a large one that waits only for stalled shards must fit their budget.
func (b *writeBatch) limitWaiting(exchanges []*exchange) {
	if b.c.cfg.Copies == nil {
		return
	}
	stalled := b.noteProgress(exchanges) && b.rounds+1 >= stalledRounds
	bytes := int64(b.call.bytes)
	needsMemory := bytes >= admission.LargeBytes && b.waitingBytes == 0
	if !stalled || !needsMemory || b.settling() || !b.left() {
		return
	}
	if b.c.waiting.Take(bytes) {
		b.waitingBytes = bytes
		return
	}
	// The last error is included only as text, so that its class does not change the outcome.
	b.settleCause = fmt.Errorf(
		"%w: its shard has applied no write for %v, and too little memory is left for large writes to wait (%s)",
		kv.ErrUnavailable, admission.StallTime, fmt.Sprint(b.lastErr))
}

// noteProgress tells the throttle which shards have committed commands in this round. It reports
// whether only stalled shards remain.
func (b *writeBatch) noteProgress(exchanges []*exchange) (onlyStalled bool) {
	onlyStalled = true
	for _, x := range exchanges {
		for _, p := range x.parts {
			if slices.ContainsFunc(p.sent, func(c *command) bool { return c.state.Final() }) {
				b.c.throttle.Committed(p.shard)
				onlyStalled = onlyStalled && len(b.toSend(p)) == 0
			} else if !b.c.throttle.Failed(p.shard) {
				onlyStalled = false
			}
		}
	}
	return onlyStalled
}
