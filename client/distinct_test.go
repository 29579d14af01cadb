package client

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
)

func TestDistinct(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	for range 500 {
		keys, kinds := make([]string, r.IntN(700)), 1<<r.IntN(24)
		var want []string
		for i := range keys {
			keys[i] = fmt.Sprint(r.IntN(kinds))
			if !slices.Contains(want, keys[i]) {
				want = append(want, keys[i])
			}
		}
		given := slices.Clone(keys)
		unique, places := distinct(given)
		if !slices.Equal(unique, want) || !slices.Equal(given, keys) || (places == nil) != (len(want) == len(keys)) {
			t.Fatalf("%q: got %q at %v, and the argument is now %q", keys, unique, places, given)
		}
		for i, place := range places {
			if unique[place] != keys[i] {
				t.Fatalf("key %d is %q, but its place has %q", i, keys[i], unique[place])
			}
		}
	}
}

func TestCallsAllocateNothingForUnusedFeatures(t *testing.T) {
	keys := make([]string, 100)
	for i := range keys {
		keys[i] = fmt.Sprint("key", i)
	}
	b := &Bucket{c: &Client{cfg: Config{Timeout: defaultTimeout}}}
	ctx, cancel := b.c.deadline(t.Context())
	defer cancel()
	if n := testing.AllocsPerRun(100, func() {
		var err error
		_, call := b.begin(ctx, "get-many", len(keys))
		defer call.end(&err)
		distinct(keys)
	}); n != 0 {
		t.Errorf("got %v allocations without repeated keys, a hook or a tracer", n)
	}
}
