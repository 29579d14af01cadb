package fsm

import (
	"cmp"
	"container/list"
	"fmt"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/manykv/manykv/fsm/internal/layout"
	"github.com/manykv/manykv/fsm/internal/pebblerow"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

const (
	// sessionTTL is how long, in ms of shard time, a session without entries is remembered: far
	// longer than a client repeats a call (5 minutes) or a leader may propose an old entry (10
	// minutes).
	sessionTTL = uint64(time.Hour / time.Millisecond)

	// retryWindow is how long, in ms of shard time, a session without entries is protected from
	// being replaced by a new one. Until then, one of its entries may still be on its way, and
	// would be applied twice if the session were forgotten.
	retryWindow = uint64(10 * time.Minute / time.Millisecond)

	// maxSessions bounds the memory for sessions: about 16 MiB for clients without an open call.
	// Spills keep the table below it (sessionspill.go).
	maxSessions = 1 << 16

	// maxAnswers is how many runs of equal results a call may have. Increments and changes
	// have a result for each command, so coordinators limit how many of those a call sends to one shard.
	maxAnswers = kv.MaxCallResults
)

// repeatedRefusal replaces the text of a refusal, because texts are not stored.
const repeatedRefusal = "the entry was refused the first time"

// sessions has what a shard remembers of its clients, so that it applies each entry of a call once.
// Only the apply goroutine uses it. While a batch is filled, it is ahead of its rows.
type sessions struct {
	shard    sharding.Shard
	byClient map[uint64]*session
	order    list.List // the *sessions, the least recently active one first
	dirty    []*session
	bytes    int    // the size of their rows
	row      []byte // reused for encoding

	spilled []spillPeriod                                 // the sessions that are only on disk, oldest period first
	readRow func(b *rowBatch, key []byte) ([]byte, error) // Data.ownRow
}

// session is what a shard remembers of one client.
type session struct {
	client uint64
	last   uint64 // shard time of its newest entry
	index  uint64 // index of its newest entry; orders sessions with the same time
	acked  uint64 // all calls up to this one have been forgotten
	calls  []call // sorted by seq, all of them greater than acked

	place    *list.Element // its element of sessions.order
	rowBytes int           // the size of its last row
	dirty    bool          // it is listed in sessions.dirty
	gone     bool          // the shard has forgotten or spilled it
}

// call is what is remembered of a call that the client has not acknowledged.
type call struct {
	seq        uint64
	next       uint64 // number of the next entry, which is also how many were processed
	inherited  uint64 // how many of these the parent processed before the shard was split off
	pieceBytes uint64 // bytes of an incomplete large value that are stored as pieces
	hash       uint64 // hash of that value's key
	answers    []answer
	keyResults []byte // for each entry that has results of single keys: its number varint · the results string
}

// answer is the result of consecutive entries of a call. Entries without an answer were applied and
// returned 0.
type answer struct {
	first, count uint64
	code         kv.Code
	value        uint64
}

// inherited reports whether the shard's parent processed an entry.
func (ss *sessions) inherited(o *kv.Origin) bool {
	s := ss.byClient[o.Client]
	return s != nil && slices.ContainsFunc(s.calls, func(c call) bool { return c.seq == o.Seq && uint64(o.Entry) < c.inherited })
}

// cancelled reports whether one of the call's entries was cancelled. All later ones then have the same answer.
func (c *call) cancelled() bool {
	return len(c.answers) > 0 && c.answers[len(c.answers)-1].code == kv.CodeNoSpace
}

// remember stores the result of the call's next entry.
func (c *call) remember(r Result) {
	entry, code := c.next, kv.CodeOf(r.Err)
	c.next++
	c.rememberKeys(entry, r.KeyResults)
	if code == kv.CodeOK && r.Value == 0 {
		return
	}
	if n := len(c.answers); n > 0 {
		last := &c.answers[n-1]
		if last.first+last.count == entry && last.code == code && last.value == r.Value {
			last.count++
			return
		}
	}
	c.answers = append(c.answers, answer{first: entry, count: 1, code: code, value: r.Value})
}

// recall returns the stored result of an entry.
func (c *call) recall(entry uint64) Result {
	for i := range c.answers {
		if a := &c.answers[i]; a.first <= entry && entry < a.first+a.count {
			return Result{Err: a.code.Err(repeatedRefusal), Value: a.value}
		}
	}
	return Result{KeyResults: c.recallKeys(entry)}
}

// acknowledge forgets the calls up to acked.
func (ss *sessions) acknowledge(b *rowBatch, s *session, acked uint64) error {
	if acked <= s.acked {
		return nil
	}
	s.acked = acked
	n := 0
	for n < len(s.calls) && s.calls[n].seq <= acked {
		n++
	}
	if err := ss.dropPiecesOfAll(b, s.client, s.calls[:n]); err != nil {
		return err
	}
	s.calls = slices.Delete(s.calls, 0, n)
	return nil
}

// hasPieces reports whether one of the calls has stored pieces.
func hasPieces(calls []call) bool {
	return slices.ContainsFunc(calls, func(c call) bool { return c.pieceBytes > 0 })
}

// dropPieces deletes the stored pieces of a call.
func (ss *sessions) dropPieces(b *rowBatch, client uint64, c *call) error {
	if c.pieceBytes == 0 {
		return nil
	}
	c.pieceBytes, c.hash = 0, 0
	pieces := layout.NumberedKey(ss.shard, layout.TagPiece, client, c.seq)
	return b.DeleteRange(pieces, layout.Successor(pieces), nil)
}

// dropPiecesOfAll deletes the stored pieces of consecutive calls that are being forgotten. It uses a single
// range, because one entry may forget millions of calls.
func (ss *sessions) dropPiecesOfAll(b *rowBatch, client uint64, calls []call) error {
	if !hasPieces(calls) {
		return nil
	}
	first, last := layout.NumberedKey(ss.shard, layout.TagPiece, client, calls[0].seq), layout.NumberedKey(ss.shard, layout.TagPiece, client, calls[len(calls)-1].seq)
	return b.DeleteRange(first, layout.Successor(last), nil)
}

// add appends a session to the order.
func (ss *sessions) add(s *session) *session {
	s.place = ss.order.PushBack(s)
	ss.byClient[s.client] = s
	ss.bytes += s.rowBytes
	return s
}

// touch records an entry of a session. now and index never go back, so sessions are ordered by both
// last and index. Those of one entry are ordered by client, as loadSessions orders them: all replicas must agree
// on the oldest one.
func (ss *sessions) touch(s *session, now, index uint64) {
	s.last, s.index = now, index
	ss.order.MoveToBack(s.place)
	for before := s.place.Prev(); before != nil && s.compare(before.Value.(*session)) < 0; before = s.place.Prev() {
		ss.order.MoveBefore(s.place, before)
	}
	if !s.dirty {
		s.dirty = true
		ss.dirty = append(ss.dirty, s)
	}
}

func (s *session) compare(other *session) int {
	return cmp.Or(cmp.Compare(s.index, other.index), cmp.Compare(s.client, other.client))
}

// makeRoom makes room for one more session. It refuses the new client rather than forget one that
// may still send an entry again: a refused write is reported as not applied, but a forgotten one
// could be applied twice.
func (ss *sessions) makeRoom(b *rowBatch, now uint64) (refusal, err error) {
	if len(ss.byClient) < maxSessions {
		return nil, nil
	}
	oldest := ss.order.Front().Value.(*session)
	if now-oldest.last < retryWindow {
		return fmt.Errorf("%w: %d clients have written to the shard in the last %d ms, which is the maximum",
			kv.ErrBusy, len(ss.byClient), retryWindow), nil
	}
	return nil, ss.forget(b, oldest)
}

// expire forgets the sessions that have had no entry for sessionTTL, and old spilled ones.
func (ss *sessions) expire(b *rowBatch, now uint64) error {
	if err := ss.expireSpilled(b, now); err != nil {
		return err
	}
	for el := ss.order.Front(); el != nil; el = ss.order.Front() {
		s := el.Value.(*session)
		if now-s.last < sessionTTL {
			return nil
		}
		if err := ss.forget(b, s); err != nil {
			return err
		}
	}
	return nil
}

// forget removes a session and its pieces.
func (ss *sessions) forget(b *rowBatch, s *session) error {
	ss.order.Remove(s.place)
	delete(ss.byClient, s.client)
	s.gone = true
	ss.bytes -= s.rowBytes
	if err := ss.dropPiecesOfAll(b, s.client, s.calls); err != nil {
		return err
	}
	return b.Delete(layout.NumberedKey(ss.shard, layout.TagSession, s.client), nil)
}

// finish writes the sessions that the entries of a batch have changed.
func (ss *sessions) finish(b *rowBatch) error {
	for _, s := range ss.dirty {
		s.dirty = false
		if s.gone {
			continue
		}
		ss.row = s.append(ss.row[:0])
		ss.bytes += len(ss.row) - s.rowBytes
		s.rowBytes = len(ss.row)
		if err := b.Set(layout.NumberedKey(ss.shard, layout.TagSession, s.client), ss.row, nil); err != nil {
			return err
		}
	}
	clear(ss.dirty)
	ss.dirty = ss.dirty[:0]
	return nil
}

// loadSessions reads a shard's sessions; now and index are those of its record.
func loadSessions(from pebble.Reader, shard sharding.Shard, now, index uint64) (*sessions, error) {
	all, err := pebblerow.Load(from, shard, "sessions", layout.NumberedKey(shard, layout.TagSession), func(name, row []byte) (*session, error) {
		s, err := decodeSession(row)
		if err != nil {
			return nil, err
		}
		if s.client, err = layout.DecodeNumber(name, row); err != nil {
			return nil, err
		}
		if s.last > now || s.index > index {
			return nil, fmt.Errorf("a session of time %d and index %d, the shard is at %d and %d", s.last, s.index, now, index)
		}
		s.rowBytes = len(row)
		return &s, nil
	})
	if err != nil {
		return nil, err
	}
	slices.SortFunc(all, (*session).compare)
	ss := &sessions{shard: shard, byClient: make(map[uint64]*session, len(all))}
	for _, s := range all {
		ss.add(s)
	}
	err = ss.eachSpilled(from, func(period uint64, _ session, row []byte) error {
		ss.countSpilled(period, row)
		return nil
	})
	return ss, err
}
