package valuecache

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"

	"github.com/manykv/manykv/internal/testkit"
)

func open(t testing.TB, size int64) *Cache {
	t.Helper()
	c, err := New(size)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := c.Close(); err != nil {
			t.Error(err)
		}
	})
	return c
}

// read returns copies of the cached rows of keys.
func read(table *Table, bucket uint64, keys ...string) [][]byte {
	rows := make([][]byte, len(keys))
	_ = table.Read(bucket, keys, rows, func() error {
		for i := range rows {
			rows[i] = bytes.Clone(rows[i])
		}
		return nil
	})
	return rows
}

// readThrough reads keys of bucket 1 as a store does, and returns how many were cached.
func readThrough(table *Table, keys []string, row []byte) (hits int) {
	var missed []Item
	for i, got := range read(table, 1, keys...) {
		if got == nil {
			missed = append(missed, Item{1, []byte(keys[i]), row})
		}
	}
	table.Add(table.Admit(slices.Clone(missed)))
	return len(keys) - len(missed)
}

func names(prefix string, n int) []string {
	keys := make([]string, n)
	for i := range keys {
		keys[i] = fmt.Sprintf("%s/%08d", prefix, i)
	}
	return keys
}

func writeAll(table *Table, bucket uint64, keys []string, row []byte) {
	for _, key := range keys {
		table.Write([]Item{{bucket, []byte(key), row}})
	}
}

// audit recomputes the bookkeeping of a cache and all its tables.
func audit(t *testing.T, c *Cache, tables ...*Table) {
	t.Helper()
	used := len(c.missed)
	pairs := 0
	chunks := len(c.free)
	for _, table := range tables {
		live := 0
		dead := 0
		indexed := 0
		for position, id := range table.chunks {
			chunk, alive := &c.chunks[id], 0
			for offset, e := range table.entries(id) {
				hash := hashBytes(e.bucket(), e.key())
				if at, found := find(table, hash, e.bucket(), e.key()); found == nil || offsetOf(table.indexOf(hash).slots[at]) != offset {
					t.Fatalf("the index does not lead to the entry of %q", e.key())
				}
				live, alive = live+1, alive+len(e)
			}
			if chunk.owner.Load() != table || chunk.position != position || chunk.dead != chunk.filled-alive {
				t.Fatalf("chunk %d at position %d has %d live bytes, but is described as %+v", id, position, alive, chunk)
			}
			dead += chunk.dead
		}
		for i := range table.index {
			used, indexed = used+len(table.index[i].slots)*slotBytes, indexed+table.index[i].count
		}
		if live != indexed || dead != table.dead {
			t.Fatalf("%d live entries and %d dead bytes are counted as %d and %d", live, dead, indexed, table.dead)
		}
		used = used + len(table.chunks)*c.chunkBytes
		pairs = pairs + live
		chunks = chunks + len(table.chunks)
	}
	if int64(used) != c.Bytes() || int64(pairs) != c.Pairs() || chunks != len(c.chunks) {
		t.Fatalf("%d bytes, %d pairs and %d chunks are counted as %d, %d and %d", used, pairs, chunks, c.Bytes(), c.Pairs(), len(c.chunks))
	}
	if resident := int64(used + c.resident*c.chunkBytes); resident > c.Size() {
		t.Fatalf("%d bytes are resident, want at most %d", resident, c.Size())
	}
}

// TestModel compares tables with Go maps. A small cache may lose pairs but never returns a wrong row;
// a large one loses nothing. With few hash bits, most lookups meet other keys.
func TestModel(t *testing.T) {
	testkit.SkipIfShort(t)
	for _, c := range []struct {
		size     int64
		mask     uint64
		lossless bool
	}{{48 << 10, ^uint64(0), false}, {128 << 10, 0x8000000000000001, false}, {4 << 20, 0xff00000000000003, true}} {
		seed := rand.Uint64()
		t.Run(fmt.Sprint(c.size), func(t *testing.T) {
			t.Logf("seed %d", seed)
			hashMask = c.mask
			defer func() { hashMask = ^uint64(0) }()
			m := &model{t: t, random: rand.New(rand.NewPCG(seed, 0)), cache: open(t, c.size), lossless: c.lossless}
			for i := range m.tables {
				m.tables[i], m.want[i] = m.cache.NewTable(), make(map[name][]byte)
			}
			for step := range 3000 {
				m.step()
				if step%50 == 0 {
					audit(t, m.cache, m.tables[:]...)
				}
			}
		})
	}
}

type name struct {
	bucket uint64
	key    string
}

type model struct {
	t        *testing.T
	random   *rand.Rand
	cache    *Cache
	lossless bool
	tables   [3]*Table
	want     [3]map[name][]byte
	written  uint64
}

func (m *model) key() string { return fmt.Sprint(m.random.IntN(150))[m.random.IntN(2):] }

// row returns a row that no other write has, or nil.
func (m *model) row() []byte {
	if m.random.IntN(6) == 0 {
		return nil
	}
	m.written++
	row := binary.BigEndian.AppendUint64(nil, m.written)
	limits := [...]int{1, 40, 40, 300, 300, 1000, m.cache.chunkBytes}
	return append(row, bytes.Repeat([]byte{byte(m.written)}, m.random.IntN(limits[m.random.IntN(len(limits))]))...)
}

func (m *model) step() {
	i, bucket := m.random.IntN(len(m.tables)), 1+m.random.Uint64N(3)
	table, want := m.tables[i], m.want[i]
	switch op := m.random.IntN(200); {
	case op == 0:
		table.Clear()
		clear(want)
	case op < 3:
		table.Purge(func(b uint64, _ []byte) bool { return b == bucket }, nil)
		for n := range want {
			if n.bucket == bucket {
				delete(want, n)
			}
		}
	case op < 8 && !m.lossless:
		m.cache.Resize(m.cache.maxSize/2 + m.random.Int64N(m.cache.maxSize))
		audit(m.t, m.cache, m.tables[:]...)
	case op < 12:
		table.SetRanks(Ranks{bucket: Read, 1 + m.random.Uint64N(3): Rank(m.random.IntN(3))})
	case op < 90:
		items := make([]Item, m.random.IntN(2*window))
		for i := range items {
			items[i] = Item{bucket, []byte(m.key()), m.row()}
			want[name{bucket, string(items[i].Key)}] = items[i].Row
		}
		table.Write(items)
	default:
		m.check(table, want, bucket)
	}
}

func (m *model) check(table *Table, want map[name][]byte, bucket uint64) {
	keys := make([]string, m.random.IntN(2*window))
	for i := range keys {
		keys[i] = m.key()
	}
	var missed []Item
	for i, got := range read(table, bucket, keys...) {
		row := want[name{bucket, keys[i]}]
		lost := got == nil && (!m.lossless || !m.cache.Fits(len(keys[i])+len(row)))
		if !bytes.Equal(got, row) && !lost {
			m.t.Fatalf("key %q of bucket %d has row %.12x of %d bytes, want %.12x of %d", keys[i], bucket, got, len(got), row, len(row))
		}
		if got == nil && row != nil {
			missed = append(missed, Item{bucket, []byte(keys[i]), row})
		}
	}
	table.Add(m.cache.Admit(missed))
}

func TestAPairCostsLittleMoreThanItsBytes(t *testing.T) {
	const pairs = 100_000
	c := open(t, 64<<20)
	table := c.NewTable()
	keys := names("bench", pairs)
	row := make([]byte, 8+256)
	writeAll(table, 1, keys, row)
	if c.Pairs() != pairs || c.Bytes() > pairs*(14+256)*12/10 {
		t.Errorf("%d pairs take %d bytes, want %d in at most 1.2 times their size", c.Pairs(), c.Bytes(), pairs)
	}
	for size := 300; size <= 500; size += 100 { // every entry moves
		row = make([]byte, size)
		writeAll(table, 1, keys[:pairs/2], row)
	}
	if live := int64(pairs / 2 * (entrySize(14+264) + entrySize(14+500))); c.Pairs() != pairs || c.Bytes() > live*14/10 {
		t.Errorf("after values grew, %d pairs take %d bytes, want %d in at most 1.4 times %d", c.Pairs(), c.Bytes(), pairs, live)
	}
	table.Purge(func(uint64, []byte) bool { return true }, nil)
	audit(t, c, table)
	if c.Pairs() != 0 || len(table.chunks) > 0 {
		t.Errorf("after a purge, %d pairs in %d chunks", c.Pairs(), len(table.chunks))
	}
}

func TestHotPairsEnterAFullCacheAndStay(t *testing.T) {
	c := open(t, 4<<20)
	first := c.NewTable()
	second := c.NewTable()
	row := make([]byte, 256)
	writeAll(first, 1, names("old", 20_000), row)
	if c.HasRoom() {
		t.Fatal("the cache is not full")
	}
	hot := names("hot", 5000)
	hitRate := func() float64 {
		hits := 0
		for keys := range slices.Chunk(hot, 20) {
			hits += readThrough(second, keys, row)
		}
		return float64(hits) / float64(len(hot))
	}
	for range 6 {
		hitRate()
	}
	for _, step := range []struct {
		name string
		run  func()
	}{
		{"six reads", func() {}},
		{"an import", func() { writeAll(first, 1, names("import", 100_000), row) }},
		{"a scan", func() {
			for keys := range slices.Chunk(names("scan", 100_000), 100) {
				readThrough(first, keys, row)
			}
		}},
	} {
		step.run()
		if rate := hitRate(); rate < 0.97 {
			t.Errorf("after %s, %.0f %% of the hot pairs are cached, want 97 %%", step.name, 100*rate)
		}
	}
	audit(t, c, first, second)
}

// Tables evict each other's chunks while they are read and written.
func TestConcurrentTables(t *testing.T) {
	c := open(t, 128<<10)
	tables := []*Table{c.NewTable(), c.NewTable(), c.NewTable()}
	var all sync.WaitGroup
	for i := range 2 * len(tables) {
		table, row := tables[i/2], bytes.Repeat([]byte{byte(i / 2)}, 100+i/2)
		all.Go(func() {
			keys := names("key", 600)
			for round := range 400 {
				some := keys[rand.IntN(len(keys)-20):][:20]
				readThrough(table, some, row)
				for _, got := range read(table, 1, some...) {
					if got != nil && !bytes.Equal(got, row) {
						t.Errorf("table %d has row %.8x", i/2, got)
					}
				}
				switch round % 100 {
				case 50:
					table.Purge(func(_ uint64, key []byte) bool { return key[len(key)-1] < '5' }, nil)
				case 70:
					table.Clear()
				}
			}
		})
	}
	all.Wait()
	audit(t, c, tables...)
}

// BenchmarkRead reads batches of 100 among five million pairs of 256 bytes.
func BenchmarkRead(b *testing.B) {
	table, keys := open(b, 2<<30).NewTable(), names("bench", 5_000_000)
	writeAll(table, 1, keys, make([]byte, 8+256))
	rand.Shuffle(len(keys), func(i, j int) { keys[i], keys[j] = keys[j], keys[i] })
	for i := range keys {
		keys[i] = string([]byte(keys[i])) // neighbours in memory, as in a request
	}
	rows, answer := make([][]byte, 100), make([]byte, 0, 32<<10)
	for i := 0; b.Loop(); i += 100 {
		_ = table.Read(1, keys[i%len(keys):][:100], rows, func() error {
			answer = answer[:0]
			for _, row := range rows {
				answer = append(answer, row...)
			}
			return nil
		})
	}
	if len(answer) != 100*264 {
		b.Fatalf("read %d bytes, want %d", len(answer), 100*264)
	}
}
