package apply

import (
	"cmp"
	"container/list"
	"fmt"
	"slices"

	"github.com/manykv/manykv/fsm/internal/layout"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

const (
	minute uint64 = 60_000 // in ms

	// SessionTTL is how long, in ms of running time, a session without entries is remembered: far
	// longer than a client repeats a call (5 minutes) or a leader may propose an old entry (10
	// minutes).
	SessionTTL = 60 * minute

	// RetryWindow is how long, in ms of running time, a session without entries is protected from
	// being replaced by a new one. Until then, one of its entries may still be on its way, and
	// would be applied twice if the session were forgotten.
	RetryWindow = 10 * minute

	// MaxSessions bounds the memory for sessions: about 16 MiB for clients without an open call.
	// Spills keep the table below it (sessionspill.go).
	MaxSessions = 1 << 16

	// MaxAnswers is how many runs of equal results a call may have. Increments and changes
	// have a result for each command, so coordinators limit how many of those a call sends to one shard.
	MaxAnswers = codec.MaxCallResults
)

// sessions has what a shard remembers of its clients, so that it applies each entry of a call once.
// Only the apply goroutine uses it. While a batch is filled, it is ahead of its rows.
type sessions struct {
	shard    sharding.Shard
	byClient map[uint64]*Session
	order    list.List // the *sessions, the least recently active one first
	dirty    []*Session
	bytes    int    // the size of their rows
	row      []byte // reused for encoding

	spilled []spillPeriod // the sessions that are only on disk, oldest period first
}

// Session is what a shard remembers of one client.
type Session struct {
	Client uint64
	Last   uint64 // running time of its newest entry
	Index  uint64 // index of its newest entry; orders sessions with the same time
	Acked  uint64 // all calls up to this one have been forgotten
	Calls  []Call // sorted by seq, all of them greater than acked

	place    *list.Element // its element of sessions.order
	rowBytes int           // the size of its last row
	dirty    bool          // it is listed in sessions.dirty
	gone     bool          // the shard has forgotten or spilled it
}

// Sessions returns the sessions in memory, the least recently active one first. Only the apply goroutine may call it.
func (st *State) Sessions() (all []*Session) {
	for el := st.sessions.order.Front(); el != nil; el = el.Next() {
		all = append(all, el.Value.(*Session))
	}
	return all
}

// inherited reports whether the shard's parent processed an entry.
func (ss *sessions) inherited(o *codec.Origin) bool {
	s := ss.byClient[o.Client]
	return s != nil && slices.ContainsFunc(s.Calls, func(c Call) bool { return c.Seq == o.Seq && uint64(o.Entry) < c.Inherited })
}

// acknowledge forgets the calls up to acked.
func (ss *sessions) acknowledge(b *Batch, s *Session, acked uint64) error {
	if acked <= s.Acked {
		return nil
	}
	s.Acked = acked
	n := 0
	for n < len(s.Calls) && s.Calls[n].Seq <= acked {
		n++
	}
	if err := ss.dropPiecesOfAll(b, s.Client, s.Calls[:n]); err != nil {
		return err
	}
	s.Calls = slices.Delete(s.Calls, 0, n)
	return nil
}

// hasPieces reports whether one of the calls has stored pieces.
func hasPieces(calls []Call) bool {
	return slices.ContainsFunc(calls, func(c Call) bool { return c.PieceBytes > 0 })
}

// dropPieces deletes the stored pieces of a call.
func (ss *sessions) dropPieces(b *Batch, client uint64, c *Call) error {
	if c.PieceBytes == 0 {
		return nil
	}
	c.PieceBytes, c.hash = 0, 0
	pieces := layout.NumberedKey(ss.shard, layout.TagPiece, client, c.Seq)
	return b.DeleteOwn(pieces, layout.Successor(pieces))
}

// dropPiecesOfAll deletes the stored pieces of consecutive calls that are being forgotten. It uses a single
// range, because one entry may forget millions of calls.
func (ss *sessions) dropPiecesOfAll(b *Batch, client uint64, calls []Call) error {
	if !hasPieces(calls) {
		return nil
	}
	first, last := layout.NumberedKey(ss.shard, layout.TagPiece, client, calls[0].Seq), layout.NumberedKey(ss.shard, layout.TagPiece, client, calls[len(calls)-1].Seq)
	return b.DeleteOwn(first, layout.Successor(last))
}

// add appends a session to the order.
func (ss *sessions) add(s *Session) *Session {
	s.place = ss.order.PushBack(s)
	ss.byClient[s.Client] = s
	ss.bytes += s.rowBytes
	return s
}

// touch records an entry of a session. now and index never go back, so sessions are ordered by both
// last and index. Those of one entry are ordered by client, as loadSessions orders them: all replicas must agree
// on the oldest one.
func (ss *sessions) touch(s *Session, now, index uint64) {
	s.Last, s.Index = now, index
	ss.order.MoveToBack(s.place)
	for before := s.place.Prev(); before != nil && s.compare(before.Value.(*Session)) < 0; before = s.place.Prev() {
		ss.order.MoveBefore(s.place, before)
	}
	if !s.dirty {
		s.dirty = true
		ss.dirty = append(ss.dirty, s)
	}
}

func (s *Session) compare(other *Session) int {
	return cmp.Or(cmp.Compare(s.Index, other.Index), cmp.Compare(s.Client, other.Client))
}

// makeRoom makes room for one more session. It refuses the new client rather than forget one that
// may still send an entry again: a refused write is reported as not applied, but a forgotten one
// could be applied twice.
func (ss *sessions) makeRoom(b *Batch, now uint64) (refusal, err error) {
	if len(ss.byClient) < MaxSessions {
		return nil, nil
	}
	oldest := ss.order.Front().Value.(*Session)
	if now-oldest.Last < RetryWindow {
		return fmt.Errorf("%w: %d clients have written to the shard in the last %d ms, which is the maximum",
			kv.ErrBusy, len(ss.byClient), RetryWindow), nil
	}
	return nil, ss.forget(b, oldest)
}

// expire forgets the sessions that have had no entry for SessionTTL, and old spilled ones.
func (ss *sessions) expire(b *Batch, now uint64) error {
	if err := ss.expireSpilled(b, now); err != nil {
		return err
	}
	for el := ss.order.Front(); el != nil; el = ss.order.Front() {
		s := el.Value.(*Session)
		if now-s.Last < SessionTTL {
			return nil
		}
		if err := ss.forget(b, s); err != nil {
			return err
		}
	}
	return nil
}

// forget removes a session and its pieces.
func (ss *sessions) forget(b *Batch, s *Session) error {
	ss.order.Remove(s.place)
	delete(ss.byClient, s.Client)
	s.gone = true
	ss.bytes -= s.rowBytes
	if err := ss.dropPiecesOfAll(b, s.Client, s.Calls); err != nil {
		return err
	}
	return b.delete(layout.NumberedKey(ss.shard, layout.TagSession, s.Client))
}

// finish writes the sessions that the entries of a batch have changed.
func (ss *sessions) finish(b *Batch) error {
	for _, s := range ss.dirty {
		s.dirty = false
		if s.gone {
			continue
		}
		ss.row = s.Append(ss.row[:0])
		ss.bytes += len(ss.row) - s.rowBytes
		s.rowBytes = len(ss.row)
		if err := b.set(layout.NumberedKey(ss.shard, layout.TagSession, s.Client), ss.row); err != nil {
			return err
		}
	}
	clear(ss.dirty)
	ss.dirty = ss.dirty[:0]
	return nil
}

// loadSessions reads a shard's sessions; now and index are those of its record.
func loadSessions(scan layout.Scan, shard sharding.Shard, now, index uint64) (*sessions, error) {
	all, err := layout.Load(scan, shard, "sessions", layout.NumberedKey(shard, layout.TagSession), func(name, row []byte) (*Session, error) {
		s, err := DecodeSession(row)
		if err != nil {
			return nil, err
		}
		if s.Client, err = layout.DecodeNumber(name, row); err != nil {
			return nil, err
		}
		if s.Last > now || s.Index > index {
			return nil, fmt.Errorf("a session of time %d and index %d, the shard is at %d and %d", s.Last, s.Index, now, index)
		}
		s.rowBytes = len(row)
		return &s, nil
	})
	if err != nil {
		return nil, err
	}
	slices.SortFunc(all, (*Session).compare)
	ss := &sessions{shard: shard, byClient: make(map[uint64]*Session, len(all))}
	for _, s := range all {
		ss.add(s)
	}
	err = ss.eachSpilled(scan, func(period uint64, _ Session, row []byte) error {
		ss.countSpilled(period, row)
		return nil
	})
	return ss, err
}

// deduplicate makes sure that a command is applied only once. Origin.Entry numbers the commands of a call. If this
// one is next, it returns the call, which is valid until the next command; the caller applies the command and
// makes the call remember the result. Otherwise the call is nil, and the Result is a refusal or, for a repeated
// command, its first result. Sessions are replicated, and a shard that is split off inherits them.
func (ss *sessions) deduplicate(b *Batch, o *codec.Origin, now, index uint64) (*Call, Result, error) {
	if ahead := o.Seq - o.Acked; o.Seq <= o.Acked || ahead > codec.MaxOpenCalls {
		return nil, Result{Err: fmt.Errorf("%w: call %d of a session that has acknowledged %d", kv.ErrInvalid, o.Seq, o.Acked)}, nil
	}
	s, err := ss.find(b, o.Client)
	if err != nil {
		return nil, Result{}, err
	}
	if s == nil {
		if o.Entry > 0 {
			return nil, Result{Err: fmt.Errorf("%w: entry %d of call %d, want 0", ErrOutOfOrder, o.Entry, o.Seq)}, nil
		}
		if refusal, err := ss.makeRoom(b, now); refusal != nil || err != nil {
			return nil, Result{Err: refusal}, err
		}
		s = ss.add(&Session{Client: o.Client})
	}
	if !s.dirty {
		b.LaterBytes += s.rowBytes
	}
	ss.touch(s, now, index)
	if err := ss.acknowledge(b, s, o.Acked); err != nil {
		return nil, Result{}, err
	}
	if o.Seq <= s.Acked {
		return nil, Result{Err: fmt.Errorf("%w: call %d, all up to %d are", ErrForgotten, o.Seq, s.Acked)}, nil
	}
	c, r := s.callFor(o)
	return c, r, nil
}

// callFor compares the number of a command with the next one of its call. Its results are those of deduplicate.
func (s *Session) callFor(o *codec.Origin) (*Call, Result) {
	at, open := slices.BinarySearchFunc(s.Calls, o.Seq, func(c Call, seq uint64) int { return cmp.Compare(c.Seq, seq) })
	var next uint64
	if open {
		next = s.Calls[at].Next
	}
	switch entry := uint64(o.Entry); {
	case entry > next:
		return nil, Result{Err: fmt.Errorf("%w: entry %d of call %d, want %d", ErrOutOfOrder, entry, o.Seq, next)}
	case entry < next:
		return nil, s.Calls[at].Recall(entry)
	case !open:
		s.Calls = slices.Insert(s.Calls, at, Call{Seq: o.Seq})
	case len(s.Calls[at].Answers) == MaxAnswers && !s.Calls[at].cancelled(): // a cancelled call gets no new answers
		return nil, Result{Err: fmt.Errorf("%w: call %d has %d different answers, no more are remembered", kv.ErrInvalid, o.Seq, MaxAnswers)}
	}
	return &s.Calls[at], Result{}
}
