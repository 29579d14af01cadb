package fsm

import (
	"testing"

	"github.com/manykv/manykv/fsm/internal/apply"
	"github.com/manykv/manykv/fsm/internal/layout"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
)

// TestAnswersOfACallAreBounded fills a call with answers that are all different.
func TestAnswersOfACallAreBounded(t *testing.T) {
	testkit.SkipIfShort(t)
	d := leading(t, openMem(t), 1)
	for i := range uint64(apply.MaxAnswers) {
		wantResult(t, "an increment", run1(t, d, add(by(1, 1, uint32(i)), 1)), i+1, nil)
	}
	for range 2 {
		wantResult(t, "one more", run1(t, d, add(by(1, 1, apply.MaxAnswers), 1)), 0, kv.ErrInvalid)
		wantResult(t, "the one after it", run1(t, d, add(by(1, 1, apply.MaxAnswers+1), 1)), 0, ErrOutOfOrder)
		wantResult(t, "an old one", run1(t, d, add(by(1, 1, 7), 1)), 8, nil)
	}
	wantResult(t, "another call", run1(t, d, add(by(1, 2, 0), 1)), apply.MaxAnswers+1, nil)

	// Equal answers take no room: a large batch whose bucket is gone.
	wantResult(t, "a drop", run1(t, d, codec.AppendDrop(nil, 2)), 0, nil)
	for i := range uint32(10 * apply.MaxAnswers) {
		wantResult(t, "a set", run1(t, d, codec.AppendSet(nil, by(1, 3, i), 2, nil)), 0, kv.ErrNoSuchStore)
	}
	if got := len(sessionOf(d, 1).Calls[2].Answers); got != 1 {
		t.Errorf("equal answers are kept as %d, want 1", got)
	}
}

// Otherwise a caller that sends the refused keys again would undo the later commands.
func TestACancellationEndsItsCall(t *testing.T) {
	d := leading(t, openMem(t), 1)
	const cancelled = apply.MaxAnswers - 1
	for i := range uint32(cancelled) {
		wantResult(t, "an increment", run1(t, d, add(by(1, 1, i), 1)), uint64(i)+1, nil)
	}
	wantResult(t, "cancelling an applied one", run1(t, d, codec.AppendCancel(nil, by(1, 1, 6), 1, nil)), 7, nil)
	wantResult(t, "cancelling the next one", run1(t, d, codec.AppendCancel(nil, by(1, 1, cancelled), 1, nil)), 0, kv.ErrNoSpace)
	for i := range uint32(3) {
		wantResult(t, "a late copy", run1(t, d, add(by(1, 1, cancelled+i), 1)), 0, kv.ErrNoSpace)
	}
	wantResult(t, "a deletion", run1(t, d, codec.AppendDelete(nil, by(1, 1, cancelled+3), 1, nil)), 0, kv.ErrNoSpace)
	wantResult(t, "another call", run1(t, d, add(by(1, 2, 0), 1)), cancelled+1, nil)
}

// TestTheShardHasRoomForSoManySessions fills it. A client that may still send an entry again is not
// forgotten for a new one.
func TestTheShardHasRoomForSoManySessions(t *testing.T) {
	testkit.SkipIfShort(t)
	t.Parallel()
	s := openMem(t)
	d := leading(t, s, 1)
	fill := make([]Entry, apply.MaxSessions)
	for i := range fill {
		fill[i] = Entry{Index: uint64(i + 2), Term: 1, Time: 1000, Command: codec.AppendSet(nil, by(uint64(i+1), 1, 0), 1, nil)}
	}
	mustApply(t, d, fill...)
	wantResult(t, "a session that is there", runAt(t, d, 1000, add(by(1, 1, 1), 1)), 1, nil)
	late := 999 + apply.RetryWindow
	wantResult(t, "a new client", runAt(t, d, late, add(by(apply.MaxSessions+1, 1, 0), 1)), 0, kv.ErrBusy)
	wantResult(t, "its next entry", runAt(t, d, late, add(by(apply.MaxSessions+1, 1, 1), 1)), 0, ErrOutOfOrder)
	wantResult(t, "no client", runAt(t, d, late, add(codec.Origin{}, 1)), 2, nil)
	wantResult(t, "a new client, later", runAt(t, d, late+1, add(by(apply.MaxSessions+1, 1, 0), 1)), 3, nil)
	if sessionOf(d, 2) != nil || len(d.state.Sessions()) != apply.MaxSessions {
		t.Errorf("%d sessions, want %d and that of client 2, who was heard of before all others, forgotten", len(d.state.Sessions()), apply.MaxSessions)
	}
	wantResult(t, "client 1", runAt(t, d, 0, add(by(1, 1, 1), 1)), 1, nil)
	if got := len(rowsOf(t, s, 1, layout.TagSession)); got != apply.MaxSessions {
		t.Errorf("%d rows of sessions, want %d", got, apply.MaxSessions)
	}
}

// sessionOf returns the session of a client if it is in memory, or nil.
func sessionOf(d *Data, client uint64) *apply.Session {
	for _, s := range d.state.Sessions() {
		if s.Client == client {
			return s
		}
	}
	return nil
}

// sessionBytesInMemory returns the size of the rows of the sessions that are not spilled.
func sessionBytesInMemory(d *Data) (bytes int) {
	for _, s := range d.state.Sessions() {
		bytes += len(s.Append(nil))
	}
	return bytes
}
