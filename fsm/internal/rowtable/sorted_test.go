package rowtable

import (
	"encoding/binary"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
)

// randomTable has keys whose words differ only in the bits of the masks.
func randomTable(rows int, masks ...uint64) (*Table, []string) {
	random, t, keys := rand.New(rand.NewPCG(1, 1)), New(), make(map[string]bool)
	for range rows {
		key := make([]byte, prefixBytes)
		for _, mask := range masks {
			key = binary.BigEndian.AppendUint64(key, random.Uint64()&mask)
		}
		key = key[:len(key)-random.IntN(3)]
		t.put(Hash(key), key, nil)
		keys[string(key)] = true
	}
	return t, slices.Sorted(maps.Keys(keys))
}

func TestLargeTablesAreSorted(t *testing.T) {
	const all = 1<<64 - 1
	for _, masks := range [][]uint64{{0, all, all}, {all}, {1<<62 | 3, 1 << 20, all}, {0, 7, 1 << 32, all}, {0, 0, 0, all}, {1, 1<<24 - 1}} {
		table, want := randomTable(5000, masks...)
		sorted := table.Sort()
		var got []string
		for i := range sorted.Len() {
			got = append(got, string(sorted.Row(i).Key()))
		}
		if !slices.Equal(got, want) {
			t.Errorf("keys with the masks %x are not in order", masks)
		}
	}
}

func BenchmarkSort(b *testing.B) {
	table, _ := randomTable(200_000, 0, 1<<61-1, 1<<64-1)
	for b.Loop() {
		table.Sort()
	}
}
