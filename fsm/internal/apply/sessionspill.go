package apply

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/manykv/manykv/fsm/internal/layout"
	"github.com/manykv/manykv/fsm/internal/logentry"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/sharding"
)

// A shard must remember every client for RetryWindow, even one that has closed, because a copy of
// its last command may still be on its way. But it need not do so in memory. Before the table of
// sessions is full, the leader proposes a spill, which moves the least recently used ones to rows
// that are only on disk. A client's next command brings its session back.
//
// The rows are grouped by the period of running time in which they were spilled. So they expire with
// one range deletion, and need no index by age.

const (
	// spillAbove is the number of sessions in memory above which a spill is due. The rest of the
	// table is for the clients that arrive until the spill is applied.
	spillAbove = MaxSessions - 2*SpillSessions
	// SpillAboveBytes does the same for the size of their rows, which the results of large batches dominate.
	SpillAboveBytes = 16 << 20
	// SpillSessions and spillBytes limit one spill to a few milliseconds, for which writes wait.
	// They are part of the command, so that replicas of all versions move the same sessions.
	SpillSessions = 4096
	spillBytes    = 1 << 20
	// keptPeriods is how many periods, each of RetryWindow, have rows: the current one and the one
	// before it. A session is therefore kept for at least RetryWindow after it was spilled.
	keptPeriods = 2
	// spilledKeyBytes is the size of a spilled session's key. It counts towards SessionBytes, which
	// thereby also bounds the number of rows that a split copies.
	spilledKeyBytes = layout.NameOffset + 8 + 8
)

// spillPeriod describes the sessions that were spilled in one period.
type spillPeriod struct {
	number uint64 // running time divided by RetryWindow
	bytes  int    // the size of their keys and rows
}

// AppendSpill appends a spill command: maximum sessions u32 · maximum bytes u32.
func AppendSpill(dst []byte) []byte {
	dst = binary.BigEndian.AppendUint32(codec.AppendHeader(dst, codec.KindSpill), SpillSessions)
	return binary.BigEndian.AppendUint32(dst, spillBytes)
}

// SpillDue reports whether the leader should propose a spill, so that no new client is refused.
func (st *State) SpillDue() bool { return st.spillDue.Load() }

// SessionBytes returns the size of the rows in which the shard remembers its clients.
func (st *State) SessionBytes() int { return int(st.sessionBytes.Load()) }

// publishSessions updates SessionBytes and SpillDue.
func (st *State) publishSessions() {
	bytes := st.sessions.bytes
	for _, p := range st.sessions.spilled {
		bytes += p.bytes
	}
	st.sessionBytes.Store(int64(bytes))
	st.spillDue.Store(len(st.sessions.byClient) > spillAbove || st.sessions.bytes > SpillAboveBytes)
}

// spill applies a spill command. Sessions with pieces of a value stay in memory, because the end of
// their period would leave the pieces behind.
func (ss *sessions) spill(b *Batch, e *Entry, now uint64) (Result, error) {
	body := e.body()
	sessionsLeft, bytesLeft := body.U32(), int64(body.U32())
	if err := body.Finish(); err != nil {
		return Result{Err: logentry.Invalid(err)}, nil
	}
	period := now / RetryWindow
	for next := ss.order.Front(); next != nil && sessionsLeft > 0 && bytesLeft > 0; {
		s := next.Value.(*Session)
		next = next.Next()
		if hasPieces(s.Calls) {
			continue
		}
		ss.row = s.Append(ss.row[:0])
		key := layout.NumberedKey(ss.shard, layout.TagSpilled, period, s.Client)
		if err := errors.Join(b.set(key, ss.row), ss.forget(b, s)); err != nil {
			return Result{}, err
		}
		ss.countSpilled(period, ss.row)
		sessionsLeft--
		bytesLeft -= int64(len(ss.row))
	}
	return Result{}, nil
}

// countSpilled adds a row to a period, which must not be older than that of the previous row.
func (ss *sessions) countSpilled(period uint64, row []byte) {
	if n := len(ss.spilled); n == 0 || ss.spilled[n-1].number != period {
		ss.spilled = append(ss.spilled, spillPeriod{number: period})
	}
	ss.spilled[len(ss.spilled)-1].bytes += spilledKeyBytes + len(row)
}

// find returns a client's session, or nil if it has none. A spilled one returns to memory, even if
// the table is full, and the caller must touch it.
func (ss *sessions) find(b *Batch, client uint64) (*Session, error) {
	if s := ss.byClient[client]; s != nil {
		return s, nil
	}
	for i, p := range ss.spilled {
		key := layout.NumberedKey(ss.shard, layout.TagSpilled, p.number, client)
		row, err := b.Own(key)
		if err != nil {
			return nil, err
		}
		if row == nil {
			continue
		}
		s, err := DecodeSession(row)
		if err != nil {
			return nil, fmt.Errorf("a spilled session: %w", err)
		}
		s.Client, s.rowBytes = client, len(row)
		ss.spilled[i].bytes -= spilledKeyBytes + len(row)
		return ss.add(&s), b.delete(key)
	}
	return nil, nil
}

// expireSpilled deletes the sessions of the periods that are no longer kept.
func (ss *sessions) expireSpilled(b *Batch, now uint64) error {
	for len(ss.spilled) > 0 && ss.spilled[0].number+keptPeriods <= now/RetryWindow {
		prefix := layout.NumberedKey(ss.shard, layout.TagSpilled, ss.spilled[0].number)
		if err := b.DeleteOwn(prefix, layout.Successor(prefix)); err != nil {
			return err
		}
		ss.spilled = ss.spilled[1:]
	}
	return nil
}

// eachSpilled visits the spilled sessions, oldest period first. A row is valid during its visit.
func (ss *sessions) eachSpilled(scan layout.Scan, visit func(period uint64, s Session, row []byte) error) error {
	err := layout.Each(scan, layout.NumberedKey(ss.shard, layout.TagSpilled), func(name, row []byte) error {
		s, err := DecodeSession(row)
		numbers := codec.NewDecoder(name)
		period := numbers.U64()
		s.Client = numbers.U64()
		if err := errors.Join(err, numbers.Finish()); err != nil {
			return err
		}
		return visit(period, s, row)
	})
	if err != nil {
		return fmt.Errorf("fsm: the spilled sessions of shard %d: %w", ss.shard, err)
	}
	return nil
}

// childSpilled copies the spilled sessions to a shard that is split off.
func (st *State) childSpilled(b *Batch, child sharding.Shard, slots sharding.Range) error {
	if len(st.sessions.spilled) == 0 {
		return nil
	}
	var row []byte
	return st.sessions.eachSpilled(b.Scan, func(period uint64, s Session, _ []byte) error {
		if err := st.inheritCalls(b, child, &s, slots); err != nil {
			return err
		}
		row = s.Append(row[:0])
		return b.SetForChild(layout.NumberedKey(child, layout.TagSpilled, period, s.Client), row)
	})
}
