package apply

import (
	"fmt"

	"github.com/manykv/manykv/fsm/internal/layout"
	"github.com/manykv/manykv/fsm/internal/logentry"
)

// sweep removes expired pairs: those of the first rows that are due.
func (st *State) sweep(b *Batch, e *Entry) (Result, error) {
	body := e.body()
	rows := body.U32()
	if err := body.Finish(); err != nil {
		return Result{Err: logentry.Invalid(err)}, nil
	}
	if st.nextDue > st.rec.Time {
		return Result{}, nil
	}
	a := st.area.Load()
	start, end := a.Expiries(st.nextDue)
	st.nextDue = NoEnd
	next := dueSearch{area: a, due: NoEnd}
	err := b.Scan(start, end, func(key, row []byte) (more bool, err error) {
		f, err := layout.DecodeExpiry(key, row)
		if err != nil {
			return false, err
		}
		if f.Due > st.rec.Time || rows == 0 { // and so it is for all later rows
			return next.passes(&f), nil
		}
		if !a.Owns(f.Bucket, f.Key) {
			return true, nil
		}
		rows--
		if err := st.sweepRow(b, &f); err != nil {
			return false, err
		}
		return true, b.delete(key)
	})
	st.nextDue = min(st.nextDue, next.due) // a smaller value belongs to a row that was filed again
	return Result{}, err
}

// sweepRow removes the pair of an expiry that is due, or files the expiry again. If the pair has
// another expiry by now, that one has its own row.
func (st *State) sweepRow(b *Batch, f *layout.ExpiryRow) error {
	at := st.pairKey(f.Bucket, f.Key)
	lag := st.rec.Lag(f.Bucket) // see expireRow
	switch p, err := b.Head(at); {
	case err != nil || p.End == 0 || lag == 0 && p.End != f.Expiry:
		return err
	case layout.ExpiredBy(&p, st.timeOf(f.Bucket)):
		b.DeletedExpiryBytes += f.Size()
		return b.Expire(at)
	default:
		return st.fileExpiry(b, f.Bucket, f.Key, p.End+lag, p.End+lag)
	}
}

// dueSearch finds when the next expiry of an area is due. Shards of a keyspace share its expiries. After many of other
// shards, it takes the time of the next one: a sweep then continues there.
type dueSearch struct {
	area    *layout.Area
	foreign int
	due     uint64
}

// passes examines the next row, and reports whether the search goes on.
func (s *dueSearch) passes(f *layout.ExpiryRow) bool {
	if s.foreign == MaxForeign || s.area.Owns(f.Bucket, f.Key) {
		s.due = f.Due
		return false
	}
	s.foreign++
	return true
}

// firstDue returns when the first sweep of an area is due.
func firstDue(scan layout.Scan, a *layout.Area) (uint64, error) {
	first := dueSearch{area: a, due: NoEnd}
	start, end := a.Expiries(0)
	err := scan(start, end, func(key, row []byte) (bool, error) {
		f, err := layout.DecodeExpiry(key, row)
		return err == nil && first.passes(&f), err
	})
	if err != nil {
		return 0, fmt.Errorf("fsm: the expiries of keyspace %d: %w", a.Keyspace, err)
	}
	return first.due, nil
}
