package coordinator

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/keyresult"
	"github.com/manykv/manykv/internal/memory"
	"github.com/manykv/manykv/kv"
)

// ServeBatchAt coordinates a batch for another caller, and uses reads for its reads. It returns an
// error only if the request is malformed; the outcome of the batch is in the answer.
func (c *Coordinator) ServeBatchAt(ctx context.Context, reads *Reader, request []byte) ([]byte, error) {
	r, err := wire.DecodeBatchRequest(request)
	if err != nil {
		return nil, err
	}
	ctx = ContextWithTrace(ctx, r.Trace)
	if !r.Op.Reads() {
		return c.serveWrite(ctx, r), nil
	}
	var answer []byte
	if r.Op == wire.OpList {
		answer, err = reads.serveList(ctx, r)
	} else {
		answer, err = reads.serveGet(ctx, r)
	}
	if err != nil {
		return wire.AppendFailure(nil, err), nil
	}
	return answer, nil
}

// serveList lists keys, and returns the answer.
func (s *Reader) serveList(ctx context.Context, r *wire.BatchRequest) ([]byte, error) {
	keys, next, err := s.List(ctx, r.Bucket, r.Cursor)
	return binary.BigEndian.AppendUint64(codec.AppendKeys(wire.AppendFailure(nil, nil), keys), next), err
}

// collectedBytes returns the memory to reserve for a value: once as received, and once in the answer.
// Like Limits.AnswerBytes, it ignores an item's TTL, or the largest allowed answer would never fit.
func collectedBytes(op wire.Op, value []byte) int64 { return 2 * int64(op.ValueBytes(value)) }

// serveGet reads keys, and returns the answer.
func (s *Reader) serveGet(ctx context.Context, r *wire.BatchRequest) ([]byte, error) {
	if err := s.c.cfg.Limits.CheckKeys(r.Keys); err != nil {
		return nil, err
	}
	type item struct {
		value   []byte
		version uint64
		found   bool
	}
	each := make([]item, len(r.Keys))
	size := 0
	held := int64(0)
	fits := true
	defer func() { s.c.cfg.Release(held) }()
	var buffers Buffers
	defer buffers.Release()
	err := s.getInto(ctx, &buffers, r.Op, r.Bucket, r.Keys, func(i int, value []byte, version uint64) {
		need := collectedBytes(r.Op, value)
		fits = fits && s.c.cfg.Reserve(held, need)
		if !fits {
			return
		}
		held += need
		each[i] = item{value, version, true}
		size += len(value)
	})
	switch {
	case err != nil:
		return nil, err
	case !fits:
		return nil, fmt.Errorf("%w: the answers in progress on this node take too much memory", kv.ErrBusy)
	}
	const overhead = 1 + 8 + binary.MaxVarintLen32
	items := wire.AppendFailure(memory.Buffer(size+overhead*(1+len(each))), nil)
	for i := range each {
		items = codec.AppendBool(items, each[i].found)
		if each[i].found && r.Op != wire.OpExists {
			items = binary.BigEndian.AppendUint64(items, each[i].version)
			items = codec.AppendBytes(items, each[i].value)
		}
	}
	return items, nil
}

// serveWrite executes a write of another process's session.
func (c *Coordinator) serveWrite(ctx context.Context, r *wire.BatchRequest) []byte {
	w := &writeCall{BatchRequest: *r, size: r.Size(), source: fromClient}

	limits := c.cfg.Limits
	if r.Op == wire.OpChange {
		limits.BatchKeys = kv.MaxChanges
	}
	err := errors.Join(limits.CheckKeys(r.Keys), limits.CheckPairs(r.Pairs), limits.CheckChanges(r.Changes))
	if err == nil && r.Op == wire.OpChange && needsPieces(r.Changes, r.EntryBytes) {
		err = checkOneSlot(r.Bucket, r.Changes) // each lane would get the whole change
	}
	if err == nil && w.size > 0 {
		w.known = make([]wire.State, w.size)
		if r.Op.HasKeyResults() {
			w.results = make([]keyresult.Result, w.size)
		}
		if len(r.Known) > 0 {
			w.phase = callSettling
		}
		for i, s := range r.Known {
			w.known[i] = wire.State(s)
		}
		ctx, cancel := context.WithTimeout(ctx, retryWindow)
		defer cancel()
		if err = w.result(c.execute(ctx, w)); err == nil && w.count == countIncomplete {
			err = errNoCount
		}
	}
	answer := wire.AppendFailure(make([]byte, 0, len(w.known)+32), err)
	if err == nil {
		w.known = nil
	}
	answer = binary.AppendUvarint(answer, uint64(len(w.known)))
	for _, s := range w.known {
		answer = append(answer, byte(s))
	}
	return w.appendKeyResults(binary.BigEndian.AppendUint64(answer, w.value))
}

// ServeFiltered is ServeBatchAt for a list with a filter.
func (c *Coordinator) ServeFiltered(ctx context.Context, reads *Reader, r *wire.FilteredRequest) ([]byte, error) {
	q, err := wire.DecodeBatchRequest(r.Inner)
	if err != nil {
		return nil, err
	}
	if q.Op != wire.OpList {
		return nil, fmt.Errorf("%w: a filter of %s", codec.ErrMalformed, q.Op)
	}
	page, err := reads.ListFiltered(ContextWithTrace(ctx, q.Trace), q.Bucket, q.Cursor, r.Filter)
	answer := wire.AppendFailure(nil, err)
	if err == nil {
		answer = wire.AppendPage(answer, &page, r.Filter)
	}
	return answer, nil
}
