package replica

import (
	"testing"

	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/kv"
)

func TestResultsOfBatchesKeepTheirEntries(t *testing.T) {
	swap := func(client uint64) []byte {
		return codec.AppendSwapMany(nil, codec.Origin{Client: client}, 1, []kv.Change{{Key: "a", Check: true, Do: kv.ChangeSet}}, []int{0})
	}
	set := func(key string) []byte {
		return codec.AppendSet(nil, codec.Origin{Client: 1}, 1, []kv.Pair{{Key: key}})
	}
	addTwice := func(key string) []byte {
		return codec.AppendIncrementMany(nil, codec.Origin{Client: 1}, 1, 0, []string{key, key}, []int64{1, 1}, []int{0, 1})
	}
	for name, c := range map[string]struct {
		commands [][]byte
		entries  int
	}{
		"swaps of one key":          {[][]byte{swap(1), swap(1), swap(2)}, 1},
		"different keys":            {[][]byte{swap(1), set("b"), addTwice("c"), addTwice("d")}, 1},
		"a set after a swap":        {[][]byte{set("b"), swap(1), set("b"), set("a")}, 2},
		"an increment after a swap": {[][]byte{swap(1), addTwice("a")}, 2},
		"increments of two calls":   {[][]byte{addTwice("a"), addTwice("a")}, 2},
	} {
		if got := len(bundled(c.commands, codec.BundlesAcrossClients)); got != c.entries {
			t.Errorf("%s: %d entries, want %d", name, got, c.entries)
		}
	}
}
