package valuecache

import (
	"slices"
	"testing"
)

func TestShrinkingKeepsThePairsThatAreRead(t *testing.T) {
	c := open(t, 16<<20)
	table := c.NewTable()
	keys, row := names("k", 40_000), make([]byte, 256)
	writeAll(table, 1, keys, row)
	var hot []string
	for some := range slices.Chunk(keys, 10) {
		hot = append(hot, some[0])
	}
	read(table, 1, hot...)
	c.Resize(4 << 20)
	audit(t, c, table)
	if hits := readThrough(table, hot, row); hits < len(hot)*99/100 {
		t.Errorf("%d of %d hot pairs are left", hits, len(hot))
	}

	read(table, 1, keys...)
	c.Resize(1 << 20) // even if all are hot
	audit(t, c, table)

	c.Resize(16 << 20)
	writeAll(table, 1, keys, row)
	if got := c.Pairs(); got != int64(len(keys)) {
		t.Errorf("after growing again, %d of %d pairs fit", got, len(keys))
	}
}

// A service reads what was loaded first, and nobody reads the rest of its bucket.
func TestShrinkingFindsThePairsThatNobodyReads(t *testing.T) {
	c := open(t, 16<<20)
	table := c.NewTable()
	keys, row := names("k", 40_000), make([]byte, 256)
	writeAll(table, 1, keys, row)
	hot := keys[:len(keys)/2]
	read(table, 1, hot...)
	for range 8 {
		c.Resize(c.Bytes() - 512<<10)
	}
	audit(t, c, table)
	if hits := readThrough(table, hot, row); hits != len(hot) {
		t.Errorf("%d of %d hot pairs are left", hits, len(hot))
	}
}
