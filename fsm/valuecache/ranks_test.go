package valuecache

import (
	"bytes"
	"maps"
	"testing"
)

const service, archive, next = 1, 2, 3

var rowOf200 = bytes.Repeat([]byte("v"), 200)

func cached(table *Table, bucket uint64, keys []string) (n int) {
	for _, key := range keys {
		if _, e := find(table, hashString(bucket, key), bucket, key); e != nil { // Read would protect it
			n++
		}
	}
	return n
}

func TestOnlyLowerRanksAreDisplaced(t *testing.T) {
	c := open(t, 1<<20)
	table := c.NewTable()
	table.SetRanks(Ranks{service: Read, next: Expected})
	fitting, tooMany := names("k", 2500), names("k", 10_000)

	writeAll(table, archive, tooMany, rowOf200)
	writeAll(table, service, fitting, rowOf200)
	if got := cached(table, service, fitting); got != len(fitting) {
		t.Fatalf("beside an archive, %d of %d pairs are cached", got, len(fitting))
	}
	lost := int64((len(tooMany) - cached(table, archive, tooMany)) * entrySize(len(tooMany[0])+len(rowOf200)))
	if got, want := table.TakeLost(), map[uint64]int64{archive: lost}; !maps.Equal(got, want) {
		t.Errorf("the buckets have lost %v bytes, want %v", got, want)
	}

	writeAll(table, next, tooMany, rowOf200)
	writeAll(table, archive, tooMany, rowOf200)
	got := [...]int{cached(table, service, fitting), cached(table, next, tooMany), cached(table, archive, tooMany)}
	if got[0] != len(fitting) || got[1] < 1200 || got[2] > 20 {
		t.Errorf("the service, the next contents and the archive have %d pairs, want all, the remaining room and hardly any", got)
	}
	audit(t, c, table)
}

func TestAShrinkingCacheEvictsTheLowestRankFirst(t *testing.T) {
	c := open(t, 4<<20)
	tables, keys := []*Table{c.NewTable(), c.NewTable()}, names("k", 2000)
	for _, table := range tables {
		table.SetRanks(Ranks{service: Read, next: Expected})
		for _, bucket := range []uint64{service, next, archive} { // each has almost 1 MiB in all
			writeAll(table, bucket, keys, rowOf200)
		}
	}
	for _, step := range []struct {
		size     int64
		complete []uint64
	}{{2300 << 10, []uint64{service, next}}, {1200 << 10, []uint64{service}}} {
		c.Resize(step.size)
		audit(t, c, tables...)
		for _, table := range tables {
			for _, bucket := range step.complete {
				if got := cached(table, bucket, keys); got != len(keys) {
					t.Errorf("with %d bytes, bucket %d has %d of %d pairs", step.size, bucket, got, len(keys))
				}
			}
		}
	}
}

func TestOneMissAdmitsAPairOnlyInPlaceOfALowerRank(t *testing.T) {
	c := open(t, 1<<20)
	table, keys := c.NewTable(), names("k", 1000)
	writeAll(table, archive, names("k", 10_000), rowOf200)
	for _, ranks := range []Ranks{{service: Read, archive: Read}, {service: Read}} {
		table.SetRanks(ranks)
		readThrough(table, keys, rowOf200)
		got := cached(table, service, keys)
		if archiveIsRead := len(ranks) == 2; archiveIsRead && got > len(keys)/10 || !archiveIsRead && got != len(keys) {
			t.Errorf("with the ranks %v, one read has cached %d of %d pairs", ranks, got, len(keys))
		}
	}
}

// Small pairs need a larger index than those that they displace.
func TestSmallPairsDisplaceLargeOnes(t *testing.T) {
	c := open(t, 1<<20)
	tables, keys := make([]*Table, 16), names("k", 500)
	for i := range tables {
		tables[i] = c.NewTable()
		tables[i].SetRanks(Ranks{service: Read})
	}
	for _, key := range names("k", 100) {
		for _, table := range tables {
			table.Write([]Item{{archive, []byte(key), make([]byte, 1500)}})
		}
	}
	for i, table := range tables {
		writeAll(table, service, keys, []byte("v"))
		if got := cached(table, service, keys); got != len(keys) {
			t.Errorf("table %d has %d of %d pairs", i, got, len(keys))
		}
	}
	audit(t, c, tables...)
}

// Shards are warmed in parallel, and new ones have no pairs of their own to displace.
func TestTwoTablesDoNotCountOnTheSameRoom(t *testing.T) {
	c := open(t, 1<<20)
	old, first, second := c.NewTable(), c.NewTable(), c.NewTable()
	writeAll(old, archive, names("k", 10_000), rowOf200)
	old.SetRanks(Ranks{service: Read})
	keys := names("k", 1000)
	var items []Item
	for _, key := range keys {
		items = append(items, Item{service, []byte(key), rowOf200})
	}

	firstDone, secondDone := c.MakeRoomFor(Read, items), c.MakeRoomFor(Read, items)
	first.Write(items)
	firstDone()
	second.Write(items)
	secondDone()
	if got := [...]int{cached(first, service, keys), cached(second, service, keys)}; got != [...]int{len(keys), len(keys)} {
		t.Errorf("the tables have %d pairs, want %d each", got, len(keys))
	}

	before := c.Bytes()
	c.MakeRoom(Read)
	if freed := before - c.Bytes(); freed > 0 {
		t.Errorf("another %d bytes were displaced after both writes had ended", freed)
	}
}
