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
