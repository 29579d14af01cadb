package fsm

import (
	"encoding/hex"
	"errors"
	"math"
	"reflect"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2"

	"github.com/manykv/manykv/fsm/internal/layout"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
)

// TestAnswersOfACallAreBounded fills a call with answers that are all different.
func TestAnswersOfACallAreBounded(t *testing.T) {
	testkit.SkipIfShort(t)
	d := leading(t, openMem(t), 1)
	for i := range uint64(maxAnswers) {
		wantResult(t, "an increment", run1(t, d, add(by(1, 1, uint32(i)), 1)), i+1, nil)
	}
	for range 2 {
		wantResult(t, "one more", run1(t, d, add(by(1, 1, maxAnswers), 1)), 0, kv.ErrInvalid)
		wantResult(t, "the one after it", run1(t, d, add(by(1, 1, maxAnswers+1), 1)), 0, ErrOutOfOrder)
		wantResult(t, "an old one", run1(t, d, add(by(1, 1, 7), 1)), 8, nil)
	}
	wantResult(t, "another call", run1(t, d, add(by(1, 2, 0), 1)), maxAnswers+1, nil)

	// Equal answers take no room: a large batch whose bucket is gone.
	wantResult(t, "a drop", run1(t, d, kv.AppendDrop(nil, 2)), 0, nil)
	for i := range uint32(10 * maxAnswers) {
		wantResult(t, "a set", run1(t, d, kv.AppendSet(nil, by(1, 3, i), 2, nil)), 0, kv.ErrNoSuchStore)
	}
	if got := len(d.sessions.byClient[1].calls[2].answers); got != 1 {
		t.Errorf("equal answers are kept as %d, want 1", got)
	}
}

// Otherwise a caller that sends the refused keys again would undo the later commands.
func TestACancellationEndsItsCall(t *testing.T) {
	d := leading(t, openMem(t), 1)
	const cancelled = maxAnswers - 1
	for i := range uint32(cancelled) {
		wantResult(t, "an increment", run1(t, d, add(by(1, 1, i), 1)), uint64(i)+1, nil)
	}
	wantResult(t, "cancelling an applied one", run1(t, d, kv.AppendCancel(nil, by(1, 1, 6), 1, nil)), 7, nil)
	wantResult(t, "cancelling the next one", run1(t, d, kv.AppendCancel(nil, by(1, 1, cancelled), 1, nil)), 0, kv.ErrNoSpace)
	for i := range uint32(3) {
		wantResult(t, "a late copy", run1(t, d, add(by(1, 1, cancelled+i), 1)), 0, kv.ErrNoSpace)
	}
	wantResult(t, "a deletion", run1(t, d, kv.AppendDelete(nil, by(1, 1, cancelled+3), 1, nil)), 0, kv.ErrNoSpace)
	wantResult(t, "another call", run1(t, d, add(by(1, 2, 0), 1)), cancelled+1, nil)
}

// TestTheShardHasRoomForSoManySessions fills it. A client that may still send an entry again is not
// forgotten for a new one.
func TestTheShardHasRoomForSoManySessions(t *testing.T) {
	testkit.SkipIfShort(t)
	t.Parallel()
	s := openMem(t)
	d := leading(t, s, 1)
	fill := make([]Entry, maxSessions)
	for i := range fill {
		fill[i] = Entry{Index: uint64(i + 2), Term: 1, Time: 1000, Command: kv.AppendSet(nil, by(uint64(i+1), 1, 0), 1, nil)}
	}
	mustApply(t, d, fill...)
	wantResult(t, "a session that is there", runAt(t, d, 1000, add(by(1, 1, 1), 1)), 1, nil)
	late := 999 + retryWindow
	wantResult(t, "a new client", runAt(t, d, late, add(by(maxSessions+1, 1, 0), 1)), 0, kv.ErrBusy)
	wantResult(t, "its next entry", runAt(t, d, late, add(by(maxSessions+1, 1, 1), 1)), 0, ErrOutOfOrder)
	wantResult(t, "no client", runAt(t, d, late, add(kv.Origin{}, 1)), 2, nil)
	wantResult(t, "a new client, later", runAt(t, d, late+1, add(by(maxSessions+1, 1, 0), 1)), 3, nil)
	if d.sessions.byClient[2] != nil || len(d.sessions.byClient) != maxSessions {
		t.Errorf("%d sessions, want %d and that of client 2, who was heard of before all others, forgotten", len(d.sessions.byClient), maxSessions)
	}
	wantResult(t, "client 1", runAt(t, d, 0, add(by(1, 1, 1), 1)), 1, nil)
	if got := len(rowsOf(t, s, 1, layout.TagSession)); got != maxSessions {
		t.Errorf("%d rows of sessions, want %d", got, maxSessions)
	}
}

var goldenSession = session{last: 0x0102, index: 0x0304, acked: 0x10, calls: []call{
	{seq: 0x11, next: 1},
	{seq: 0x15, next: 300, answers: []answer{
		{first: 0, count: 1, value: 0x1234},
		{first: 0x88, count: 2, code: kv.CodeConflict, value: 5},
		{first: 0x8b, count: 161, code: kv.CodeNoSuchStore},
	}},
	{seq: 0x410, next: 2, pieceBytes: 0x100, hash: 0x1122334455667788},
}}

const goldenSessionBytes = "01" + "0000000000000102" + "0000000000000304" + "0000000000000010" + "03" +
	"01" + "01" + "00" + "00" +
	"04" + "ac02" + "00" + "03" + "00" + "01" + "00" + "b424" + "8701" + "02" + "09" + "05" + "01" + "a101" + "01" + "00" +
	"fb07" + "02" + "8002" + "1122334455667788" + "00"

func TestGoldenSession(t *testing.T) {
	if got := hex.EncodeToString(goldenSession.append(nil)); got != goldenSessionBytes {
		t.Errorf("the session is\n%s, want\n%s", got, goldenSessionBytes)
	}
	b, err := hex.DecodeString(goldenSessionBytes)
	if err != nil {
		t.Fatal(err)
	}
	if got, err := decodeSession(b); err != nil || !reflect.DeepEqual(got, goldenSession) {
		t.Errorf("decoded %+v (%v), want %+v", got, err, goldenSession)
	}
}

// TestUnreadableSessions: rows that no machine writes are not accepted as sessions.
func TestUnreadableSessions(t *testing.T) {
	good := func() session {
		return session{last: 5, index: 3, acked: 7, calls: []call{{seq: 8, next: 3, answers: []answer{{first: 1, count: 1, value: 9}}}}}
	}
	edited := func(edit func(*session)) []byte {
		s := good()
		edit(&s)
		return s.append(nil)
	}
	for _, c := range []struct {
		name string
		row  []byte
	}{
		{"nothing", nil},
		{"another format", append([]byte{sessionFormat + 1}, edited(func(*session) {})[1:]...)},
		{"cut short", edited(func(*session) {})[:20]},
		{"bytes left over", append(edited(func(*session) {}), 0)},
		{"a call twice", edited(func(s *session) { s.calls = append(s.calls, s.calls[0]) })},
		{"a call acknowledged", edited(func(s *session) { s.calls[0].seq = 7 })},
		{"a call too far ahead", edited(func(s *session) { s.calls[0].seq = 8 + kv.MaxOpenCalls })},
		{"calls past the end of numbers", edited(func(s *session) { s.acked, s.calls[0].seq = math.MaxUint64, 4 })},
		{"too many calls", edited(func(s *session) { s.calls = slices.Repeat(s.calls, kv.MaxOpenCalls+1) })},
		{"a call without entries", edited(func(s *session) { s.calls[0] = call{seq: 8} })},
		{"endless entries", edited(func(s *session) { s.calls[0].next = 1<<32 + 1 })},
		{"too much aside", edited(func(s *session) { s.calls[0].pieceBytes = kv.MaxValueBytes + 1 })},
		{"an answer to nothing", edited(func(s *session) { s.calls[0].answers[0].first = 3 })},
		{"an answer without entries", edited(func(s *session) { s.calls[0].answers[0].count = 0 })},
		{"an endless answer", edited(func(s *session) { s.calls[0].answers[0].count = math.MaxUint64 })},
		{"answers of another order", edited(func(s *session) {
			s.calls[0].answers = append(s.calls[0].answers, answer{first: 1, count: 1})
		})},
		{"too many answers", edited(func(s *session) {
			s.calls[0].next = 1000
			s.calls[0].answers = nil
			for i := range uint64(maxAnswers + 1) {
				s.calls[0].answers = append(s.calls[0].answers, answer{first: i, count: 1})
			}
		})},
		{"a time to come", edited(func(s *session) { s.last = 11 })},
		{"an entry to come", edited(func(s *session) { s.index = 4 })},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := openMem(t)
			rec := layout.Record{Position: Position{Index: 3}, Time: 10}
			for at, row := range map[string][]byte{
				string(layout.Key(1, layout.TagRecord, "")):          rec.Append(nil),
				string(layout.NumberedKey(1, layout.TagSession, 77)): c.row,
			} {
				if err := s.db.Set([]byte(at), row, pebble.NoSync); err != nil {
					t.Fatal(err)
				}
			}
			if _, err := s.Data(1); err == nil {
				t.Error("it was read")
			}
		})
	}
	if _, err := decodeSession(edited(func(*session) {})); err != nil {
		t.Errorf("the session that the others are made of: %v", err)
	}
}

func FuzzDecodeSession(f *testing.F) {
	good := goldenSession.append(nil)
	f.Add(good)
	f.Add(good[:len(good)-1])
	f.Add(append(slices.Clone(good), 0))
	f.Add([]byte(nil))
	f.Fuzz(func(t *testing.T, b []byte) {
		s, err := decodeSession(b)
		if err != nil {
			if !errors.Is(err, kv.ErrMalformed) {
				t.Errorf("got %v, want %v", err, kv.ErrMalformed)
			}
			return
		}
		row := s.append(nil)
		if len(row) > len(b) { // a varint may be longer than it need be
			t.Errorf("%x decodes to what encodes as %x", b, row)
		}
		if again, err := decodeSession(row); err != nil || !reflect.DeepEqual(again, s) {
			t.Errorf("%+v is read back as %+v (%v)", s, again, err)
		}
	})
}
