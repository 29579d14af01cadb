package names

import (
	"context"
	"strconv"
	"testing"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
)

func TestACacheSavesLookupsWithinItsLimit(t *testing.T) {
	lookups := 0
	c := Cache{Timeout: testkit.Limit}
	c.Open = func(context.Context, string) (uint64, error) {
		lookups++
		return 7, nil
	}
	const want = 7
	for range 2 {
		if got, err := c.Handle(t.Context(), kv.Linearizable, "first"); got != want || err != nil || lookups != 1 {
			t.Errorf("got %x, %v after %d lookups, want %x after one", got, err, lookups, want)
		}
	}
	for i := range maxCached {
		_, err := c.Handle(t.Context(), kv.Linearizable, strconv.Itoa(i))
		testkit.Must(t, err)
	}
	if _, ok := c.Known("first"); ok {
		t.Errorf("the cache has more than %d names", maxCached)
	}
}
