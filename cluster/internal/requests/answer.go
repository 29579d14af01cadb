package requests

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/fsm"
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

// reservation is the share of the node's budget that an answer reserves while it is built. The
// transport then charges the same budget until it has sent the answer.
type reservation struct {
	budget *memory.Budget
	held   int64
}

func (r *reservation) take(n int64) bool {
	if !r.budget.TakeOrExceed(n) {
		return false
	}
	r.held += n
	return true
}

// grow reserves the missing memory for an answer of the given size, in steps.
func (r *reservation) grow(size int64) bool {
	return size <= r.held || r.take(max(pageStep, size-r.held))
}

func (r *reservation) end() { r.budget.Give(r.held) }

// page is an answer being built, with its share of the node's budget. If this node reads for its
// own client that reserves memory, a large answer reserves that memory instead.
type page struct {
	*wire.AnswerWriter
	reservation
	read   fsm.Read
	memory transport.Memory // nil for answers to other nodes
	own    int64            // reserved from memory
	wanted int64            // the size that the budget has refused for the first value, or for a list
	waited bool             // set once the page has waited for memory
	keys   int              // keys answered so far, in all parts
}

// room reserves n bytes for another value, or returns why it does not fit. The first value always
// fits unless the budget is used up.
func (p *page) room(n int) error {
	if p.keys > 0 && p.Len()+n > pageBytes {
		return errPageFull
	}
	if !p.fits(int64(p.Len() + n)) {
		if p.keys > 0 {
			return errPageFull
		}
		p.wanted = int64(p.Len() + n)
		return errAnswers
	}
	p.keys++
	return nil
}

// fits reserves memory for an answer of the given size.
func (p *page) fits(size int64) bool {
	switch {
	case size <= max(p.held, p.own):
		return true
	case p.memory != nil && size > transport.LargeAnswer:
		if !p.memory.Take(int(size - p.own)) {
			return false
		}
		p.own = size
		return true
	}
	return p.grow(size)
}

// fill adds as many of a part's keys to the answer as fit.
func (p *page) fill(ctx context.Context, rd *readPart, q *wire.Request) error {
	if q.Op == wire.OpList {
		return p.list(ctx, rd, q)
	}
	err := p.get(ctx, rd, q)
	if errors.Is(err, errAnswers) && p.memory == nil && p.wanted > pageStep && p.await(ctx) { // callers that reserve their own memory also wait for it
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
	if !p.budget.WaitOrExceed(ctx, p.wanted) {
		return false
	}
	p.held += p.wanted
	return true
}

func (p *page) get(ctx context.Context, rd *readPart, q *wire.Request) error {
	err := p.read.Get(ctx, rd.number, func(_ int, pair fsm.Pair) error {
		if q.Op == wire.OpExists {
			pair.Value = nil
		}
		if err := p.room(len(pair.Value)); err != nil {
			return err
		}
		switch {
		case !pair.Found():
			p.MissingSince(pair.Gone)
		case q.Op == wire.OpItems:
			p.Item(pair.Stamp(), rd.r.Left(pair.End), pair.Value)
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
	if p.wanted = pageBytes; !q.Filter.Count && !p.take(pageBytes) && !p.await(ctx) {
		return errAnswers
	}
	f := &q.Filter
	found, err := rd.r.Data().List(ctx, &fsm.Listing{
		Bucket: q.Bucket, Cursor: rd.part.Cursor, Prefix: f.Prefix, Count: f.Count, Expiring: f.Expiring,
		Order: fsm.KeyOrder(f.Order), From: f.From, To: f.To, Until: f.Until,
		MaxKeys: min(rd.part.Max, cmp.Or(f.Most, coordinator.PageKeys), coordinator.PageKeys), MaxBytes: pageBytes, MaxRows: listRows, MaxRead: listRead,
	})
	if err == nil {
		p.keys += len(found.Keys)
		p.Page((*wire.Page)(&found), q.Filter)
	}
	return err
}

// answers holds the buffers of sent answers to requests for parts, for reuse. Without them, reads
// would allocate several times their size, as each answer grows.
var answers sync.Pool

// maxAnswerBuffer is the capacity of the largest buffer that is kept.
const maxAnswerBuffer = 1 << 20

func takeAnswerBuffer() []byte {
	if b, ok := answers.Get().(*[]byte); ok {
		return *b
	}
	return nil
}
