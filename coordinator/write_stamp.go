package coordinator

import (
	"context"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"go.opentelemetry.io/otel/trace"

	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/hangup"
	"github.com/manykv/manykv/kv"
)

// A gateway stops a write whose client has given up (package hangup), but it cannot recall the copies that it has sent.
// So each request carries a stamp that says until when its clients certainly wait. If a write that arrived later than
// that has gone first, the leader asks this node before it appends the request (coordinator/admission/overtaken.go).

// stamps has the stamped requests in progress.
type stamps struct {
	process uint64
	started time.Time // the zero of the process's clock

	mu      sync.Mutex // guards the fields below
	last    uint64
	callers map[uint64]hangup.Caller // by the ID of their stamp
}

func (s *stamps) init() {
	s.process, s.started, s.callers = rand.Uint64(), time.Now(), make(map[uint64]hangup.Caller)
}

// begin stamps a request. end must follow.
func (s *stamps) begin(caller hangup.Caller) *wire.Stamp {
	stamp := &wire.Stamp{Process: s.process}
	now := time.Now()
	if until, waits := caller.WaitsUntil(); waits { // otherwise it looks as old as the process
		stamp.Sent, stamp.Margin = now.Sub(s.started), max(time.Until(until), 0)
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	s.last++
	stamp.ID = s.last
	s.callers[stamp.ID] = caller
	return stamp
}

func (s *stamps) end(stamp *wire.Stamp) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.callers, stamp.ID)
}

// Wanted reports whether all clients of a request that this node has stamped still wait for it. It also returns the
// time by the clock of stamps, or 0 if the stamp is another process's.
func (c *Coordinator) Wanted(stamp *wire.Stamp) (wanted bool, clock time.Duration) {
	s := &c.stamps
	if stamp.Process != s.process {
		return false, 0
	}

	s.mu.Lock()
	caller := s.callers[stamp.ID]
	s.mu.Unlock()
	if caller != nil {
		_, wanted = caller.WaitsUntil()
	}
	return wanted, time.Since(s.started)
}

// askFor sends the parts of writes to a node on behalf of a caller, which may be nil.
func (c *Coordinator) askFor(ctx context.Context, caller hangup.Caller, key *shareKey, parts []writePart, span trace.SpanContext) (*wire.Answer, error) {
	var stamp *wire.Stamp
	if caller != nil && c.Format() >= codec.StampsVersion {
		stamp = c.stamps.begin(caller)
		stamp.Node = c.cfg.Self
		defer c.stamps.end(stamp)
	}
	return c.ask(ctx, key.node, wire.AppendTrace(encodeWrites(key, stamp, parts), span))
}

// writeCaller is the caller of one execution of a write. A shared request may outlive that execution.
type writeCaller struct {
	client hangup.Caller
	ended  atomic.Bool
}

// newWriteCaller returns nil unless a gateway's client waits for the write. Receipts are stored even after it has left.
func newWriteCaller(ctx context.Context, w *writeCall) *writeCaller {
	client := hangup.CallerOf(ctx)
	if client == nil || w.Bucket == kv.ReceiptsBucket {
		return nil
	}
	return &writeCaller{client: client}
}

// WaitsUntil implements hangup.Caller.
func (c *writeCaller) WaitsUntil() (time.Time, bool) {
	if c.ended.Load() {
		return time.Time{}, false
	}
	return c.client.WaitsUntil()
}

// end ends the execution. If a copy may still arrive, it waits until the stamps have run out, because the client goes
// on to its next write as soon as it has the error.
func (c *writeCaller) end(inDoubt bool) {
	c.ended.Store(true)
	if !inDoubt {
		return
	}
	if until, waits := c.client.WaitsUntil(); waits {
		time.Sleep(time.Until(until))
	}
}

// stamper returns the caller for whom a request is stamped, or nil. Cancellations may arrive at any time.
func (b *writeBatch) stamper() hangup.Caller {
	if b.caller == nil || b.abandoned {
		return nil
	}
	return b.caller
}

// checkCaller stops a write whose client has given up. The other clients of a shared call need its outcome, so the
// commands in doubt are cancelled.
func (b *writeBatch) checkCaller() {
	if b.stamper() == nil {
		return
	}
	if _, waits := b.caller.WaitsUntil(); waits {
		return
	}

	w := b.call
	repeatable := w.source == fromReceipt || w.withReceipt() != nil // the client may send it again under the same key
	if repeatable || !w.inDoubt() {
		b.fail(wire.ErrAbandoned)
		return
	}
	b.abandoned, b.alone, b.settleCause = true, true, wire.ErrAbandoned
}
