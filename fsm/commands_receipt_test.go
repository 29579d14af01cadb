package fsm

import (
	"testing"

	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/kv"
)

func TestAReceiptIsRecognisedInAnySession(t *testing.T) {
	d := leading(t, openMem(t), 1)
	var client uint64
	send := func(what string, name, request byte, value uint64, err error, replayed bool) {
		t.Helper()
		client++
		r := run1(t, d, codec.WithReceipt(add(by(client, 1, 0), 1), &codec.Receipt{Name: [16]byte{name}, Request: [16]byte{request}}))
		wantResult(t, what, r, value, err)
		if r.Replayed != replayed {
			t.Errorf("%s: replayed is %v, want %v", what, r.Replayed, replayed)
		}
	}
	passTime := func(ms uint64) { runAt(t, d, ms, codec.AppendSet(nil, codec.Origin{}, 1, nil)) }
	const hour = 3_600_000
	send("the first attempt", 1, 1, 1, nil, false)
	send("another key", 2, 1, 2, nil, false)
	send("a different request", 1, 2, codec.OtherRequestValue, kv.ErrInvalid, false)
	passTime(hour - 1)
	send("a repetition", 1, 1, 1, nil, true)
	passTime(hour)
	send("a repetition after an hour", 1, 1, 3, nil, false)

	spread := codec.AppendSet(nil, by(100, 1, 0), 1, []kv.Pair{{Key: "a"}, {Key: "b"}})
	wantResult(t, "keys of two slots", run1(t, d, codec.WithReceipt(spread, new(codec.Receipt))), 0, kv.ErrInvalid)

	wantResult(t, "a drop", run1(t, d, codec.AppendDrop(nil, 1)), 0, nil)
	send("a repetition after the drop", 1, 1, 3, nil, true)
	for range 2 {
		send("a new request after the drop", 3, 1, 0, kv.ErrNoSuchStore, false)
	}
}

func TestReceiptsAndSessionsDoNotAgeInAGap(t *testing.T) {
	const hour, gap = 3_600_000, 100 * 3_600_000
	d := leading(t, openMem(t), 1)
	var client uint64 = 10
	withReceipt := func() Result {
		client++
		return run1(t, d, codec.WithReceipt(add(by(client, 1, 0), 1), &codec.Receipt{Name: [16]byte{1}}))
	}
	sweepAt := func(time uint64, afterGap bool) {
		d.Apply([]Entry{{Index: d.Position().Index + 1, Term: 1, Time: time, AfterGap: afterGap, Command: codec.AppendSweep(nil, 100)}})
	}
	wantResult(t, "a request with a receipt", withReceipt(), 1, nil)
	wantResult(t, "a command of a session", run1(t, d, add(by(1, 1, 0), 1)), 2, nil)

	sweepAt(gap, true)
	sweepAt(gap+hour-1, false)
	wantResult(t, "the request after a gap", withReceipt(), 1, nil)
	wantResult(t, "the command after a gap", run1(t, d, add(by(1, 1, 0), 1)), 2, nil)
	if due := d.Due(); due != gap+hour {
		t.Errorf("the receipt's row is due at %d, want %d", due, gap+hour)
	}

	sweepAt(gap+2*hour, false)
	if due := d.Due(); due != NoEnd {
		t.Errorf("a row is due at %d, want the receipt to be removed", due)
	}
	wantResult(t, "the request after an hour", withReceipt(), 3, nil)
	wantResult(t, "the command after an hour", run1(t, d, add(by(1, 1, 0), 1)), 4, nil)
}
