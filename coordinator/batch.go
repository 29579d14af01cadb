package coordinator

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"go.opentelemetry.io/otel/attribute"

	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/internal/cause"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

const (
	// busyRetries is how often a request to a busy node is retried before the caller gets the
	// error.
	busyRetries = 6
	// slowShare: an answer in the last 1/slowShare of the time for a node counts as a time-out,
	// since a node answers shortly before its callers give up.
	slowShare = 4
	// writeAttempts is how many times longer a write waits for one node than a read does. Sending a
	// read twice costs little, but sending a write twice costs a log entry.
	writeAttempts = 2
)

// batch is one call in progress. Only the calling goroutine uses it; the goroutines that send a
// round's requests use only their own exchange.
type batch struct {
	c      *Coordinator
	op     wire.Op
	bucket uint64
	size   int
	reader *Reader                                 // of a read
	keys   []string                                // of a read
	found  func(i int, value []byte, stamp uint64) // of a read
	dating *dating                                 // set if a read asks for log positions
	list   *listing                                // of a list
	call   *call                                   // of a write

	level      kv.Level                 // of a read: its reader's, until a node does not support levels
	age        time.Duration            // of the data that was read
	avoided    map[sharding.NodeID]bool // of a stale read: nodes that did not serve it
	pending    []int                    // of a read: positions that have no answer yet
	toLeader   bool                     // a replica was behind: only ask leaders from now on
	unreached  bool                     // of a read: a leader was not reached, so any replica may serve
	once       bool                     // of a read: its reader's
	alone      bool                     // don't share requests any more
	wide       bool                     // new write to at least 3/4 of all shards (groupedwrites.go)
	answered   int                      // bytes of values so far
	pages      int                      // answers so far that had some of the keys
	busy       int                      // rounds that met a busy node
	slow       int                      // rounds in which the time for one node ran out
	failed     error                    // final
	refused    error                    // of a write: why no more commands are started
	full       []sharding.Shard         // the shards that have refused a write for lack of space; they are not asked again
	last       error                    // why the last attempt did not complete the batch
	rounds     int                      // done so far
	redirected bool                     // the last round returned a newer map or another leader
	rest       int                      // positions that the last round left for the next page
	progress   int                      // positions that the last round answered
	busyErr    error                    // from a busy node in the last round
}

// left reports whether any work remains.
func (b *batch) left() bool {
	if b.call == nil {
		return len(b.pending) > 0
	}
	if b.call.parts == nil {
		return true
	}
	for _, p := range b.call.parts {
		if len(b.toSend(p)) > 0 {
			return true
		}
	}
	return false
}

// run repeats rounds until nothing is left, an error is final, or ctx ends. Each round looks up the
// leaders in the newest map, so the next round recovers from a stale map, a redirect or a dead
// node.
func (b *batch) run(ctx context.Context) {
	ctx, span := b.begin(ctx)
	defer func() { span.end(b.ended()) }()
	if b.call == nil {
		b.pending = make([]int, b.size)
		for i := range b.pending {
			b.pending[i] = i
		}
	}
	backoff := backoff{pause: firstBackoff}
	var replaced <-chan struct{} // the map of the last round
	for b.left() && b.failed == nil {
		if b.call != nil && !b.call.began.IsZero() && b.call.pastRetryWindow() {
			b.fail(errPastRetryWindow)
			return
		}
		// Request the next page of answers at once: nothing went wrong.
		if paged := b.rest > 0 && b.rest == len(b.pending); paged && b.reader.onePage {
			return
		} else if !paged {
			if b.rounds > 0 && (b.once || !backoff.waitOr(ctx, b.redirected, replaced)) {
				return
			}
			b.rounds++
		}
		t, err := b.c.table(ctx)
		if err != nil {
			b.last, b.redirected = err, false
			continue
		}
		replaced = t.replaced
		b.round(ctx, t)
	}
}

// round sends one request to each node that has to serve a part, and handles the answers.
func (b *batch) round(ctx context.Context, t *table) {
	exchanges := b.split(t)
	if b.dating != nil && b.dating.known == nil {
		b.dating.begin(b.c, exchanges)
	}
	b.pending, b.rest, b.progress = b.pending[:0], 0, 0
	if len(exchanges) == 1 {
		b.exchange(ctx, exchanges[0])
	} else {
		var all sync.WaitGroup
		for _, x := range exchanges {
			all.Go(func() { b.exchange(ctx, x) })
		}
		all.Wait()
	}
	b.redirected, b.busyErr = false, nil
	slow := false
	for _, x := range exchanges {
		b.redirected = b.handleAnswer(t, x) || b.redirected
		slow = slow || x.slow
		b.alone = b.alone || x.refusedTogether
		b.age = max(b.age, x.age)
		if x.plain {
			b.level = kv.Linearizable
		}
	}
	if slow {
		b.slow++
	}
	if b.rest > 0 && b.progress == 0 { // avoid an endless loop: a node must answer at least one key
		b.fail(fmt.Errorf("%w: answers of 0 items to %d keys", kv.ErrUnavailable, b.rest))
	}
	if b.busyErr == nil {
		return
	}
	if b.busy++; b.busy > busyRetries {
		if b.call == nil {
			b.fail(b.busyErr)
		} else if b.refused == nil {
			b.refused = b.busyErr
		}
	}
}

// fail ends the batch after this round. An unknown outcome replaces any other error.
func (b *batch) fail(err error) {
	if b.failed == nil || errors.Is(err, kv.ErrUnknown) && !errors.Is(b.failed, kv.ErrUnknown) {
		b.failed = err
	}
}

// ended returns why a batch ended early; nil if it is complete.
func (b *batch) ended() error {
	if b.failed == nil && b.left() {
		return b.last
	}
	return b.failed
}

// timeUp returns the error of a batch that ran out of time.
func (b *batch) timeUp(ctx context.Context) error {
	if b.call != nil {
		return b.call.timeUp(ctx, b.last)
	}
	e := &timeUpError{class: kv.ErrUnavailable, cause: cause.Of(ctx), last: b.last}
	if len(b.pending) < b.size {
		e.left = fmt.Sprintf("%d of %d keys: ", len(b.pending), b.size)
	}
	return e
}

// begin starts the span of a whole call, as its caller sees it. Here and below, nothing is
// allocated without a tracer, not even the attributes.
func (b *batch) begin(ctx context.Context) (context.Context, span) {
	if b.c.cfg.Tracer == nil {
		return ctx, span{}
	}
	return begin(ctx, b.c.cfg.Tracer, b.op.String(), attribute.Int("manykv.keys", b.size))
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
	b := &batch{c: c, op: w.Op, bucket: w.Bucket, size: w.size, call: w}
	if w.resolveOnly {
		b.refused = errNotBegun
	}
	b.run(ctx)
	w.doubtPreceding()
	w.short = w.counts && slices.ContainsFunc(w.parts, (*part).awaitsCount)
	switch {
	case b.failed != nil:
		return b.failed
	case w.resolveOnly && w.refusal != nil:
		return w.refusal
	case b.left() && (b.refused == nil || errors.Is(b.refused, errNotBegun)):
		return b.timeUp(ctx)
	default:
		return b.refused
	}
}

// read executes a read.
func (b *batch) read(ctx context.Context) error {
	b.level = b.reader.level
	b.run(ctx)
	if b.reader.aged != nil {
		b.reader.aged(b.age)
	}
	switch {
	case b.op != wire.OpList && errors.Is(b.failed, kv.ErrBusy): // no other error occurred
		return &UnreadError{b.pending, b.failed}
	case b.failed != nil:
		return b.failed
	case len(b.pending) == 0:
		return nil
	case b.op == wire.OpList:
		return b.timeUp(ctx)
	}
	return &UnreadError{b.pending, b.timeUp(ctx)}
}
