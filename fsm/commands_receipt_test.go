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
