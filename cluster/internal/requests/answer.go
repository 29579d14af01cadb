package requests

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/fsm"
	"github.com/manykv/manykv/internal/bucketid"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/memory"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/transport"
)

const (
	// pageBytes is the size at which an answer is complete, and the caller has to ask for the rest
	// of its keys. It limits the memory for a get-many of large values.
	pageBytes = fsm.MaxReadBytes
	// pageStep is how much of the budget an answer reserves at a time.
	pageStep = 64 << 10
	// answerWait is how long a read waits for the memory of a large value, well within the default
	// timeout of a call. If it were refused at once, its retries would read the value again and again.
	answerWait = 5 * time.Second
)

var (
	// errPageFull ends a part early: the answer has only some of its keys.
	errPageFull = errors.New("the answer is full")
	errAnswers  = fmt.Errorf("%w: too many bytes of answers are being built or sent on this node", kv.ErrBusy)
)

// growTo reserves the missing memory for an answer of the given size, in steps.
func growTo(r *memory.Reservation, size int) bool {
	return size <= r.Held() || r.TakeOrExceed(max(pageStep, size-r.Held()))
}

// page is an answer being built. It holds a part of the node's budget for answers, which the transport charges in turn
// until it has sent the answer. If this node reads for a client of its own gateways, a large answer takes that
// client's memory instead.
type page struct {
	*wire.AnswerWriter
	read        fsm.Read
	reserved    memory.Reservation // of the node's budget
	client      transport.Memory   // nil for answers to other nodes
	clientBytes int                // taken from client
	wanted      int                // the size that the budget has refused for the first value, or for a list
	waited      bool               // set once the page has waited for memory
	keys        int                // keys answered so far, in all parts
	partAt      int                // where the current part begins
	sharedLimit int                // the size limit if calls share the request; otherwise 0
}

// room reserves n bytes for another value, or returns why it does not fit. The first value always
// fits unless the budget is used up, or calls share the request.
func (p *page) room(n int) error {
	if p.sharedLimit > 0 && p.Len()+n > min(p.sharedLimit, p.partAt+sharedPartBytes) {
		return errPageFull
	}
	if p.keys > 0 && p.Len()+n > pageBytes {
		return errPageFull
	}
	if !p.fits(p.Len() + n) {
		if p.keys > 0 {
			return errPageFull
		}
		p.wanted = p.Len() + n
		return errAnswers
	}
	p.keys++
	return nil
}

// fits reserves memory for an answer of the given size.
func (p *page) fits(size int) bool {
	switch {
	case size <= max(p.reserved.Held(), p.clientBytes):
		return true
	case p.client != nil && size > transport.LargeAnswer:
		if !p.client.Take(size - p.clientBytes) {
			return false
		}
		p.clientBytes = size
		return true
	}
	return growTo(&p.reserved, size)
}

// fill adds as many of a part's keys to the answer as fit.
func (p *page) fill(ctx context.Context, rd *readPart, q *wire.Request) error {
	if q.Op == wire.OpList {
		return p.list(ctx, rd, q)
	}
	err := p.get(ctx, rd, q)
	// A client with its own memory waits for it in its gateway, not here.
	if errors.Is(err, errAnswers) && p.client == nil && p.wanted > pageStep && p.await(ctx) {
		err = p.get(ctx, rd, q)
	}
	return err
}

// await waits until the memory that the page wanted is reserved. A page waits only once.
func (p *page) await(ctx context.Context) bool {
	if p.waited {
		return false
	}
	p.waited = true
	ctx, cancel := context.WithTimeout(ctx, answerWait)
	defer cancel()
	return p.reserved.WaitOrExceed(ctx, p.wanted)
}

func (p *page) get(ctx context.Context, rd *readPart, q *wire.Request) error {
	var absences []uint64
	if q.Absences { // before the read, so that no later write goes unnoticed
		absences = rd.r.Data().TrackAbsences(p.read.Bucket, rd.part.Keys)
	}
	err := p.read.Get(ctx, rd.number, func(i int, pair fsm.Pair) error {
		if rd.overdue(q, &pair) {
			if q.Level != kv.Stale {
				return fsm.ErrOverdue
			}
			pair = fsm.Pair{}
		}
		if q.Op == wire.OpExists {
			pair.Value = nil
		}
		if err := p.room(len(pair.Value)); err != nil {
			return err
		}
		switch {
		case !pair.Found() && q.Absences:
			p.MissingSince(absences[i])
		case !pair.Found():
			p.MissingSince(pair.Gone)
		case q.Op == wire.OpItems && q.Positions: // only nodes ask for positions, and all of them know remainders if any is stored
			p.Item(pair.Stamp(), codec.JoinRemainder(rd.left(pair.End), pair.Remainder), pair.Value)
		case q.Op == wire.OpItems:
			p.Item(pair.Stamp(), rd.left(pair.End), pair.Value)
		default:
			p.Found(pair.Stamp(), pair.Value)
		}
		return nil
	})
	if errors.Is(err, errPageFull) || errors.Is(err, fsm.ErrReadLimit) {
		err = nil
	}
	if err == nil && q.Positions {
		p.Position(rd.r.Data().Position().Index)
	}
	return err
}

const (
	// listRows is how many pairs a list examines before it returns what it has found: some 50 ms of
	// work, many times a round trip.
	listRows = 100_000
	// listRead is how many bytes a list examines at most: a third of a second on a slow disk.
	listRead = 32 << 20
)

// list reads a page of keys. It reserves the largest size of a page before the actual size is known.
func (p *page) list(ctx context.Context, rd *readPart, q *wire.Request) error {
	p.wanted = pageBytes
	if !q.Filter.Count && !p.reserved.TakeOrExceed(pageBytes) && !p.await(ctx) {
		return errAnswers
	}
	f := &q.Filter
	found, err := rd.r.Data().List(ctx, &fsm.Listing{
		Bucket: bucketid.Of(q.Bucket), Cursor: rd.part.Cursor, Prefix: f.Prefix, Count: f.Count, Expiring: f.Expiring,
		Order: fsm.KeyOrder(f.Order), From: f.From, To: f.To, Until: f.Until, Now: rd.expiredBy(), Stale: q.Level == kv.Stale,
		MaxKeys: min(rd.part.Max, cmp.Or(f.Most, coordinator.PageKeys), coordinator.PageKeys), MaxBytes: pageBytes, MaxRows: listRows, MaxRead: listRead,
	})
	if err == nil {
		p.keys += len(found.Keys)
		p.Page((*wire.Page)(&found), q.Filter)
	}
	return err
}

// takeAnswerBuffer returns a buffer for an answer of unknown size. Most such answers fit.
func takeAnswerBuffer() []byte { return memory.Buffer(1 << 10) }
