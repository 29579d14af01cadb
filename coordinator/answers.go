package coordinator

import (
	"errors"
	"fmt"
	"slices"

	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/internal/seededbug"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
	"github.com/manykv/manykv/transport"
)

// handleAnswer handles the result of one request. It returns true if the answer names another node
// to ask.
func (b *batch) handleAnswer(t *table, x *exchange) (redirected bool) {
	if x.err != nil {
		b.handleFailure(t, x)
		return errors.Is(x.err, transport.ErrNotSent) // another node may answer at once
	}
	if b.level == kv.Stale && slices.ContainsFunc(x.answer.Parts, func(a wire.PartAnswer) bool { return a.Status != wire.StatusServed }) {
		b.avoid(t.byEpoch, x.node)
	}
	if x.answer.Map != nil {
		b.c.UseMap(x.answer.Map)
	}
	for n, p := range x.parts {
		a := &x.answer.Parts[n]
		if a.Shard != p.shard {
			b.retryPart(p, kv.OutcomeUnknown, fmt.Errorf("node %s answered for shard %d, want %d", x.node, a.Shard, p.shard))
			continue
		}
		switch a.Status {
		case wire.StatusServed:
			t.setLeader(p.shard, a.Leader)
		case wire.StatusNotLeader:
			redirected = b.redirect(t, p.shard, x.node, a.Leader) || redirected
			b.last = notLeading(p.shard, x.node, a.Leader)
		case wire.StatusStaleMap:
			redirected = x.answer.Map != nil || redirected
			b.last = fmt.Errorf("shard %d: the map of epoch %d differs from that of node %s", p.shard, t.byEpoch.Epoch, x.node)
		default:
			code := a.Code
			if x.refusedTogether && isFinalRefusal(a.Status, a.Code) {
				code = kv.CodeUnavailable // retry it alone, in case the refusal was for another write
			} else if code == kv.CodeUnavailable { // it may have left the cluster: ask another node
				t.suspect(p.shard, x.node)
			}
			b.last = fmt.Errorf("shard %d on node %s: %w", p.shard, x.node, code.Err(a.Detail))
		}
		if b.call == nil {
			b.handleReadPart(p, a)
		} else {
			b.handleWritePart(p, a, x.refusedTogether)
		}
	}
	return redirected
}

// redirect records the leader after a node reported that it does not lead.
func (b *batch) redirect(t *table, s sharding.Shard, asked, leader sharding.NodeID) bool {
	if asked == b.c.cfg.Self {
		b.toLeader = true
	}
	return t.redirect(s, asked, leader)
}

// handleReadPart handles the answer to one part of a read.
func (b *batch) handleReadPart(p *part, a *wire.PartAnswer) {
	switch {
	case a.Status == wire.StatusServed && b.op == wire.OpList:
		b.handlePage(p, a)
	case a.Status == wire.StatusServed:
		b.takeItems(p, a)
	case a.Status == wire.StatusRefused && !b.retryable(a.Code, a.Detail):
		b.fail(readError(a.Code, a.Detail))
	default:
		b.pending = append(b.pending, p.positions...)
	}
}

// takeItems reads the items of a part. The node may have returned only the first few if all were
// too large for one answer, or none if other parts took up the space.
func (b *batch) takeItems(p *part, a *wire.PartAnswer) {
	items := wire.ReadItems(a)
	n := items.Count()
	if n > len(p.positions) {
		b.fail(fmt.Errorf("%w: the answer for shard %d: %d items of %d keys", kv.ErrUnavailable, p.shard, n, len(p.positions)))
		return
	}
	for _, i := range p.positions[:n] {
		value, stamp, found := items.Next()
		if found {
			b.found(i, value, stamp)
			b.answered += len(value)
		}
		if b.dating != nil {
			index, _ := kv.SplitStamp(stamp)
			b.dating.note(i, p.shard, index)
		}
	}
	if b.dating != nil {
		b.datePart(p.shard, p.positions[:n], items.Position())
	}
	if err := items.Finish(); err != nil {
		b.fail(fmt.Errorf("%w: the answer for shard %d: %w", kv.ErrUnavailable, p.shard, err))
	}
	if most := b.c.cfg.Limits.AnswerBytes; b.answered > most {
		b.fail(fmt.Errorf("%w: the values of %d keys are over %d bytes", kv.ErrTooLarge, b.size, most))
	}
	if n > 0 {
		b.pages++
	}
	b.progress += n
	b.rest += len(p.positions) - n
	b.pending = append(b.pending, p.positions[n:]...)
}

// handlePage handles a page of a shard.
func (b *batch) handlePage(p *part, a *wire.PartAnswer) {
	l := b.list
	filter := l.filter
	if l.unfiltered {
		filter = wire.Filter{}
	}
	page, err := wire.ReadPage(a, filter)
	if err == nil && page.Next != 0 && (page.Next <= l.cursor || sharding.SlotOf(page.Next-1) > p.slots.Last) {
		err = errors.New("its next cursor is out of range")
	}
	if err != nil {
		b.fail(fmt.Errorf("%w: the page of shard %d from %#x to %#x: %w", kv.ErrUnavailable, p.shard, l.cursor, page.Next, err))
		return
	}
	if page.Next == 0 {
		page.Next = afterSlot(p.slots.Last)
	}
	if l.unfiltered && l.filter.Expiring {
		b.fail(fmt.Errorf("%w: a node of a released version does not count keys that expire", kv.ErrInvalid))
		return
	}
	if l.unfiltered {
		page = l.filter.Apply(page)
	}
	l.page = page
}

// handleWritePart handles the answer to one part of a write. Each proposed command has a result;
// the commands after them were certainly not proposed. refusedTogether means that a refusal may be
// for another write in the request, so this one is retried alone.
func (b *batch) handleWritePart(p *part, a *wire.PartAnswer, refusedTogether bool) {
	if len(a.Results) > len(p.sent) {
		b.markInDoubt(p, fmt.Errorf("shard %d returned %d results for %d commands", p.shard, len(a.Results), len(p.sent)))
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
				b.last = fmt.Errorf("shard %d: %w", p.shard, err)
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
			b.last = fmt.Errorf("shard %d: %s", p.shard, r.Detail)
		}
	}
	switch {
	case a.Status != wire.StatusRefused || len(a.Results) == len(p.sent) || b.retryable(a.Code, a.Detail) || refusedTogether:
	case a.Code == kv.CodeNoSpace: // the other shards can still settle their commands in doubt
		b.refused, b.full = a.Code.Err(a.Detail), append(b.full, p.shard)
	default:
		b.fail(a.Code.Err(a.Detail))
	}
}

// refusalOf returns the error of a command that the state machine refused.
func (b *batch) refusalOf(p *part, r *wire.Result) error {
	if r.Code == kv.CodeConflict && b.op == wire.OpSwap {
		return fmt.Errorf("%w: the key has version %d, want %d", kv.ErrConflict, r.Value, b.call.Version)
	}
	return fmt.Errorf("shard %d: %w", p.shard, r.Code.Err(r.Detail))
}

// refuse records that no more commands may be started. The outcome of commands in doubt is still
// determined.
func (b *batch) refuse(err error) {
	if b.refused == nil {
		b.refused = err
	}
	if b.call.refusal == nil {
		b.call.refusal = err
	}
}

// markInDoubt records that every command of a part that was sent may have been applied.
func (b *batch) markInDoubt(p *part, why error) {
	b.last = why
	for _, c := range p.sent {
		b.call.note(c, wire.InDoubt)
	}
}

// handleFailure handles a request without an answer.
func (b *batch) handleFailure(t *table, x *exchange) {
	err := error(&nodeError{x.node, x.err})
	class := noAnswer(err, kv.ErrUnknown)
	if errors.Is(err, transport.ErrNoMemory) { // the node is healthy, and asking again at once would not help
		b.fail(class)
		for _, p := range x.parts {
			b.retryPart(p, kv.OutcomeNotApplied, err)
		}
		return
	}
	var remote *transport.RemoteError
	switch {
	case errors.Is(class, kv.ErrAccessDenied):
		b.fail(class)
	case errors.Is(class, kv.ErrBusy):
		b.busyErr = class
	case errors.Is(err, transport.ErrClosed) && b.call == nil:
		b.fail(fmt.Errorf("%w: %w", kv.ErrUnavailable, err))
	case errors.Is(err, transport.ErrClosed):
		b.fail(class)
	case lacksOperation(b.op, err), b.op.Reads() && errors.As(err, &remote):
		b.fail(fmt.Errorf("%w: %w", kv.ErrInvalid, err))
	}
	switch {
	case x.node == b.c.cfg.Self:
		b.toLeader = true // this node's own replica does not answer
	case b.call == nil && errors.Is(err, transport.ErrNotSent):
		b.unreached = !b.reader.asksLeaders(b.op)
	}
	if b.level == kv.Stale {
		b.avoid(t.byEpoch, x.node)
	}
	for _, p := range x.parts {
		t.suspect(p.shard, x.node)
		b.retryPart(p, sentOutcome(b.op, err), err)
	}
}

// retryPart leaves a part for the next round. A write also records whether the node may have
// applied it.
func (b *batch) retryPart(p *part, outcome kv.Outcome, why error) {
	b.last = why
	switch {
	case b.call == nil:
		b.pending = append(b.pending, p.positions...)
	case outcome != kv.OutcomeNotApplied:
		b.markInDoubt(p, why)
	}
}

// retryable reports whether a refused part may succeed later. Retries of busy nodes are counted per
// round.
func (b *batch) retryable(code kv.Code, detail string) bool {
	if code == kv.CodeBusy {
		b.busyErr = code.Err(detail)
	}
	return isTemporary(code)
}
