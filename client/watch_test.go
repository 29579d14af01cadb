package client_test

import (
	"fmt"
	"runtime"
	"slices"
	"testing"
	"weak"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
)

func TestAKeptEventDoesNotKeepOthersAlive(t *testing.T) {
	b := openReal(t, false, kv.Limits{}).b
	pairs := make([]kv.Pair, 100)
	for i := range pairs {
		pairs[i] = kv.Pair{Key: fmt.Sprint(i), Value: make([]byte, 100)}
	}
	testkit.Must(t, b.SetMany(t.Context(), pairs))
	var kept []client.Event
	var dropped []weak.Pointer[byte]
	for e, err := range b.Watch(t.Context(), client.WatchOptions{Present: true}) {
		testkit.Must(t, err)
		switch {
		case e.Kind == kv.EventReady: // changes take another path than existing pairs
			testkit.Must(t, b.SetMany(t.Context(), pairs))
		case e.Kind != kv.EventSet:
		case len(kept) == len(dropped):
			kept = append(kept, e)
		default:
			dropped = append(dropped, weak.Make(&e.Value[0]))
		}
		if len(dropped) == len(pairs) {
			break
		}
	}
	testkit.Await(t, "the dropped values to be freed", func() bool {
		runtime.GC()
		return !slices.ContainsFunc(dropped, func(p weak.Pointer[byte]) bool { return p.Value() != nil })
	})
	runtime.KeepAlive(kept)
}

// A watch that resumes from before an event yields it again, even if it was the first one.
func TestTokenBefore(t *testing.T) {
	withReloader(t, 1, func(t *testing.T, r *reloader) {
		next := func(w pulledWatch) client.Event {
			e, err, _ := w.next()
			testkit.Must(t, err)
			return e
		}
		w := pullWatch(t, r.open(), "")
		if e := next(w); e.TokenBefore() != "" || !e.Initial {
			t.Errorf("Present starts with %+v after the token %q, want an initial reset after none", e.Event, e.TokenBefore())
		}
		w.expect(kv.EventSet, "1")
		w.expect(kv.EventReady, "")

		testkit.Must(t, r.open().Set(t.Context(), "a", []byte("x")))
		change := next(w)
		again := pullWatch(t, r.open(), change.TokenBefore())
		again.expect(kv.EventSet, "x")

		r.replace()
		reset := next(w)
		if reset.Kind != kv.EventReset || reset.Initial {
			t.Errorf("got %+v, want a reset that is not initial", reset.Event)
		}
		pullWatch(t, r.open(), reset.TokenBefore()).expectReset("2")
		pair := next(w)
		again = pullWatch(t, r.open(), pair.TokenBefore())
		again.expect(kv.EventSet, "2")
		again.expect(kv.EventReady, "")
	})
}
