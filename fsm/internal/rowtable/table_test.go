package rowtable

import (
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"pgregory.net/rapid"
)

// fresh returns a table that has never grown.
func fresh() *Table { return pool.New().(*Table) }

// A table returns what a Go map does, in the order of keys, whatever the lengths.
func TestRowTable(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		table, want := fresh(), make(map[string]string)
		const gone = "gone"
		for i := range rapid.IntRange(0, 40).Draw(t, "writes") {
			key := make([]byte, prefixBytes)
			key = append(key, rapid.SampledFrom([]string{"", "a", "aa", "a\x00", strings.Repeat("k", 30), strings.Repeat("k", 31)}).Draw(t, "key")...)
			value := fmt.Appendf(nil, "%d%s", i, strings.Repeat("v", rapid.SampledFrom([]int{0, 1, 100, MaxRowBytes - 100}).Draw(t, "length")))
			if rapid.IntRange(0, 3).Draw(t, "delete") == 0 {
				table.put(Hash(key), key, nil)
				want[string(key)] = gone
				continue
			}
			table.put(Hash(key), key, value)
			want[string(key)] = string(value)
			if rapid.IntRange(0, 30).Draw(t, "reset") == 0 {
				table.Release()
				table = New()
				clear(want)
			}
		}
		if minBytes := len(want) * (rowHead + rowOverhead); table.Size() < minBytes {
			t.Errorf("a table of %d rows takes %v bytes, want at least %v", len(want), table.Size(), minBytes)
		}
		var got []string
		sorted := table.Sort()
		for i := range sorted.Len() {
			key := string(sorted.Row(i).Key())
			got = append(got, key)
			r := table.Find(Hash([]byte(key)), []byte(key))
			if r.Deleted() != (want[key] == gone) || !r.Deleted() && string(r.Value()) != want[key] {
				t.Errorf("key %q: %d bytes in state %d, want %d", key, len(r.Value()), r.state(), len(want[key]))
			}
		}
		if keys := slices.Sorted(maps.Keys(want)); !slices.Equal(got, keys) {
			t.Errorf("rows %q, want %q", got, keys)
		}
		if r := table.Find(Hash([]byte("nobody's")), []byte("nobody's")); r != nil {
			t.Error("found a key that was never written")
		}
	})
}

// Keys with the same hash have separate rows, also when one of the rows or the table grows.
func TestRowsOfOneHash(t *testing.T) {
	const hash = 7
	table, want := fresh(), make(map[string]string)
	for _, length := range []int{1, 2, 1} {
		for i := range minSlots {
			key := fmt.Sprint(i)
			want[key] = strings.Repeat("v", i*length)
			table.put(hash, []byte(key), []byte(want[key]))
		}
	}
	for key, value := range want {
		if r := table.Find(hash, []byte(key)); r == nil || string(r.Value()) != value {
			t.Errorf("key %s: %q, want %q", key, r, value)
		}
	}
	if r := table.Find(hash, []byte("nobody's")); r != nil {
		t.Error("found a key that was never written")
	}
	if n := len(table.Sort().order); n != len(want) {
		t.Errorf("%d rows, want %d", n, len(want))
	}
}

// The size computed for a batch is the one that Pebble computes, so that large moves are recognised.
func TestBatchesAreCountedAsPebbleDoes(t *testing.T) {
	table := fresh()
	for i := range 1000 {
		value := make([]byte, i%50)
		if i%3 == 0 {
			value = nil
		}
		key := fmt.Appendf(nil, "____%d", i)
		table.put(Hash(key), key, value)
	}
	db, err := pebble.Open("", &pebble.Options{FS: vfs.NewMem()}) // only the batches of a store count their size
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	b := db.NewBatch()
	defer b.Close()
	if err := table.AddTo(b, func(Row) bool { return true }, func(_, _ []byte) {}); err != nil {
		t.Fatal(err)
	}
	counted := int(reflect.ValueOf(b).Elem().FieldByName("memTableSize").Uint())
	if got := table.PebbleSize(); got < counted || got > counted*11/10 {
		t.Errorf("a batch is counted with %d bytes, Pebble counts %d", got, counted)
	}
}

// The write buffers are bounded by Size, so it must cover a table's chunks and slots.
func TestSizeCoversTheMemory(t *testing.T) {
	table := fresh()
	for i := range 2000 {
		key := fmt.Appendf(nil, "____%d", i)
		table.put(Hash(key), key, make([]byte, 1000))
		if took := table.used + 8*len(table.slots); took > table.Size()+8*minSlots {
			t.Fatalf("%d rows are counted with %d bytes, and take %d", i+1, table.Size(), took)
		}
	}
}

func TestAnIndexFindsTheLastWriteOfAKey(t *testing.T) {
	var x Index
	for _, length := range []int{5000, 3, 300} {
		var rows []Write
		last := make(map[string]int)
		for i := range length {
			key := fmt.Appendf(nil, "____%d", i*i%1009)
			want, known := last[string(key)]
			if got := x.Last(rows, Hash(key), key); known && got != &rows[want] || !known && got != nil {
				t.Fatalf("row %d of %d: got %v, want row %d (%t)", i, length, got, want, known)
			}
			rows, last[string(key)] = append(rows, Write{Key: key, Hash: Hash(key)}), i
		}
		x.Reset()
	}
}
