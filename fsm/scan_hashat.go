package fsm

import (
	"cmp"
	"context"
	"errors"
	"time"
)

// Under writes, the replicas of a shard are hardly ever at the same index. To compare them, a caller names an
// index a little ahead. Each apply goroutine ends its batch there, opens a scan, and continues. The caller's
// goroutine then reads the scan. Nothing is written to the log.

// ErrMissedIndex means that a machine has passed or skipped an index, or has not reached it in time.
var ErrMissedIndex = errors.New("the replica is not at the index")

// scanRequest asks the apply goroutine to open a scan. Whoever removes it from machine.request decides
// whether it is served.
type scanRequest struct {
	index uint64

	served chan struct{} // closed when the fields below are set
	rows   *rows
	err    error
}

// HashAt is Hash for the state at an index, for which it waits up to timeout once it has the hashing permit. If
// Raft has used that index for itself, it hashes the state after the next entry. A miss (ErrMissedIndex) reads no pairs.
func (m *machine) HashAt(ctx context.Context, index uint64, timeout time.Duration) (StateHash, error) {
	if m.Position().Index > index { // don't wait for another hash just to find that out
		return StateHash{}, cmp.Or(m.Damage(), ErrMissedIndex)
	}
	return m.hashScan(ctx, func() (*rows, error) { return m.scanAt(ctx, index, timeout) })
}

// scanAt begins a scan at an index. The caller has the store's hashing permit, and has acquired the store.
func (m *machine) scanAt(ctx context.Context, index uint64, timeout time.Duration) (*rows, error) {
	q := &scanRequest{index: index, served: make(chan struct{}), err: ErrMissedIndex}
	m.request.Store(q)
	waiting, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	err := m.Wait(waiting, index)
	if !m.request.CompareAndSwap(q, nil) {
		<-q.served
		if q.err != nil {
			return nil, q.err
		}
		return beginScan(q.rows)
	}
	if err != nil && (ctx.Err() != nil || !errors.Is(err, context.DeadlineExceeded)) {
		return nil, err
	}
	// The machine is idle or lags, was at the index before it saw the request, or has restored a snapshot.
	if m.Position().Index != index {
		return nil, ErrMissedIndex
	}
	r, err := m.scan()
	if err == nil && r.record.Index != index {
		return nil, cmp.Or(r.close(), ErrMissedIndex)
	}
	return r, err
}

// requestAhead returns the request for an index that is not applied yet, or nil. Only the apply goroutine may call it.
func (m *machine) requestAhead() *scanRequest {
	if q := m.request.Load(); q != nil && q.index > m.rec.Index {
		return q
	}
	return nil
}

// isDue reports whether a request, which may be nil, is for the state at a position.
func (q *scanRequest) isDue(at Position) bool { return q != nil && at.Index >= q.index }

// serveScan opens the scan of a request, unless its caller has gone. It leaves the sorting of the write buffer's
// copy to that caller, so that writes wait only for the copying.
func (m *machine) serveScan(q *scanRequest) {
	if m.request.CompareAndSwap(q, nil) {
		defer close(q.served)
		q.rows, q.err = m.openScan()
	}
}
