package fsm

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/manykv/manykv/fsm/catalogue"
	"github.com/manykv/manykv/fsm/internal/rowtable"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// buildAll completes all indexes.
func buildAll(t tb, s *Store) {
	t.Helper()
	for build(t, s) {
	}
}

func build(t tb, s *Store) bool {
	t.Helper()
	worked, err := s.BuildIndexes(false)
	if err != nil {
		t.Fatalf("building: %v", err)
	}
	return worked
}

func order(bucket, since uint64, ordered bool) []byte {
	return AppendOrder(nil, catalogue.Order{Bucket: bucket, Since: since, Ordered: ordered})
}

// followPages follows the pages of a listing through a shard, and returns its sorted keys and its count.
func followPages(t tb, d *Data, l Listing) (keys []string, count int) {
	t.Helper()
	p, err := d.List(context.Background(), &l)
	if err != nil {
		t.Fatalf("listing %+v: %v", l, err)
	}
	if p.Sorted && !slices.IsSorted(p.Keys) || len(p.Keys) > l.MaxKeys {
		t.Fatalf("listing %+v: the page %+v is unsorted or too long", l, p)
	}
	keys, count = p.Keys, p.Count
	more := func(l Listing) {
		k, n := followPages(t, d, l)
		keys, count = append(keys, k...), count+n
	}
	if next := l; p.Next != 0 && p.Next != d.Slots().Next() && (p.Next < l.Until || l.Until == 0) {
		next.Cursor, l.Until = p.Next, p.Next
		more(next)
	}
	l.From = p.NextKey
	if l.From != "" {
		more(l)
	}
	slices.Sort(keys)
	return keys, count
}

// indexModel applies the same logs to two stores. Only the first builds indexes, crashes and installs snapshots.
type indexModel struct {
	*testing.T
	*rand.Rand
	cfg          Config
	fs           *vfs.MemFS
	store, plain *Store
	logs         [][]Entry // the logs of shards 1, 2 and so on
	now, calls   uint64
	buckets      []uint64
	indexedLists int
}

func (m *indexModel) shard() sharding.Shard { return sharding.Shard(1 + m.IntN(len(m.logs))) }
func (m *indexModel) bucket() uint64        { return m.buckets[m.IntN(len(m.buckets))] }

// key returns one of a few hundred keys, many of which are prefixes of others.
func (m *indexModel) key() (key string) {
	for range m.IntN(5) {
		key += []string{"a", "b", "\x00", "long and equal"}[m.IntN(4)]
	}
	return key
}

func (m *indexModel) apply(shard sharding.Shard, commands ...[]byte) {
	d := dataOf(m, m.plain, shard)
	var entries []Entry
	for i, c := range commands {
		entries = append(entries, Entry{Index: d.Position().Index + 1 + uint64(i), Term: 1, Time: m.now, Command: c})
	}
	m.logs[shard-1] = append(m.logs[shard-1], entries...)
	if got, want := fmt.Sprint(dataOf(m, m.store, shard).Apply(entries)), fmt.Sprint(d.Apply(entries)); got != want {
		m.Fatalf("results %s with indexes, %s without", got, want)
	}
}

// write returns the commands of a random write.
func (m *indexModel) write(shard sharding.Shard) [][]byte {
	bucket, slots := m.bucket(), dataOf(m, m.plain, shard).Slots()
	var keys []string
	var pairs []kv.Pair
	for n := 1 + m.IntN(12); len(keys) < n; {
		if key := m.key(); slots.Contains(sharding.SlotOf(sharding.HashString(bucket, key))) {
			keys, pairs = append(keys, key), append(pairs, kv.Pair{Key: key, Value: []byte("1")})
		}
	}
	ttl := time.Duration(1+m.IntN(50)) * time.Millisecond
	switch m.IntN(10) {
	case 0, 1:
		return [][]byte{codec.AppendDelete(nil, codec.Origin{}, bucket, keys)}
	case 2, 3:
		return [][]byte{codec.AppendSetFor(nil, codec.Origin{}, bucket, ttl, pairs)}
	case 4:
		return [][]byte{codec.AppendIncrement(nil, codec.Origin{}, bucket, keys[0], 1), codec.AppendSweep(nil, 5)}
	case 5:
		return [][]byte{codec.AppendChange(nil, codec.Origin{}, bucket, []kv.Change{{Key: keys[0], Do: kv.ChangeTTL, TTL: ttl}})}
	case 6:
		m.calls++
		o := codec.Origin{Client: 1, Seq: m.calls, Acked: m.calls - 1}
		first := codec.AppendPiece(nil, o, bucket, 0, kv.Pair{Key: keys[0], Value: make([]byte, rowtable.MaxRowBytes)})
		o.Entry++
		return [][]byte{first, codec.AppendLast(nil, o, bucket, rowtable.MaxRowBytes, false, 0, pairs[0])}
	default:
		return [][]byte{codec.AppendSet(nil, codec.Origin{}, bucket, pairs)}
	}
}

func (m *indexModel) everywhere(command []byte) {
	for i := range m.logs {
		m.apply(sharding.Shard(i+1), command)
	}
}

func (m *indexModel) step() {
	m.now += uint64(m.IntN(3))
	shard := m.shard()
	switch n := m.IntN(200); {
	case n < 100:
		m.apply(shard, slices.Concat(m.write(shard), m.write(shard))...)
	case n < 150:
		for range m.IntN(12) {
			build(m, m.store)
		}
	case n < 180:
		m.check(dataOf(m, m.store, shard))
	case n < 185:
		m.calls++
		m.everywhere(order(m.bucket(), m.calls, m.IntN(4) > 0))
	case n < 186:
		m.calls++
		m.apply(shard, append(m.write(shard), codec.AppendDrop(nil, m.buckets[0]))...) // in the batch of a write
		m.everywhere(codec.AppendDrop(nil, m.buckets[0]))
		m.buckets = []uint64{m.buckets[1], m.buckets[1] + 1}
		m.everywhere(order(m.buckets[1], m.calls, true))
	case n < 188 && len(m.logs) < 4:
		slots := dataOf(m, m.plain, shard).Slots()
		child := codec.AppendSplit(nil, uint32(len(m.logs)+1), slots.First+uint16(slots.Slots()/2), nil)
		m.apply(shard, append(m.write(shard), child)...)
		m.logs = append(m.logs, nil)
	case n < 191:
		m.install(shard)
	case n < 196:
		m.flush()
	default:
		m.crash()
	}
}

func (m *indexModel) flush() {
	if err := m.store.Flush(); err != nil {
		m.Fatal(err)
	}
}

// install gives a shard the snapshot of a later state, sometimes after it has moved away.
func (m *indexModel) install(shard sharding.Shard) {
	d := dataOf(m, m.plain, shard)
	for _, c := range m.write(shard) {
		runAt(m, d, m.now, c)
	}
	if m.IntN(2) == 0 {
		if err := m.store.Drop(shard); err != nil {
			m.Fatal(err)
		}
	}
	install(m, m.store, shard, streamed(m, d))
}

func (m *indexModel) crash() {
	left := m.fs.CrashClone(vfs.CrashCloneCfg{})
	closeStore(m, m.store)
	m.fs, m.store = left, openWith(m, left, m.cfg)
	for i, log := range m.logs { // parents first
		d := dataOf(m, m.store, sharding.Shard(i+1))
		m.check(d)
		d.Apply(log)
	}
}

// check compares all kinds of listings with one that examines every pair.
func (m *indexModel) check(d *Data) {
	bucket := m.bucket()
	if d.state.Exists(bucket) != nil {
		return
	}
	all, _ := followPages(m, d, Listing{Bucket: bucket, MaxKeys: 1000, MaxBytes: 1 << 20})
	for _, o := range []KeyOrder{ByHash, ByKey, AnyOrder} {
		l := Listing{Bucket: bucket, Order: o, MaxKeys: 1 + m.IntN(20), MaxBytes: 200, MaxRows: 5 + m.IntN(100)}
		l.Prefix = m.key()
		l.Prefix = l.Prefix[:m.IntN(min(3, len(l.Prefix)+1))]
		if o == ByKey && !d.Order(bucket).Ordered {
			if _, err := d.List(m.Context(), &l); !errors.Is(err, kv.ErrInvalid) {
				m.Fatalf("a range of a bucket that is not ordered: %v, want %v", err, kv.ErrInvalid)
			}
			continue
		}
		if o == ByKey && m.IntN(2) == 0 {
			l.From, l.To = m.key(), m.key()
		}
		want := slices.DeleteFunc(slices.Clone(all), func(key string) bool {
			return !strings.HasPrefix(key, l.Prefix) || key < l.From || l.To != "" && key >= l.To
		})
		got, _ := followPages(m, d, l)
		l.Count = true
		if _, n := followPages(m, d, l); !slices.Equal(got, want) || n != len(want) {
			m.Fatalf("shard %d, indexed %t, listing %+v: got %q and a count of %d, want %q", d.shard, d.Indexed(bucket), l, got, n, want)
		}
	}
	if d.Indexed(bucket) {
		m.indexedLists++
	}
}

// finish checks that the stores have the same state, and that the index rows are exactly those of the pairs.
func (m *indexModel) finish() {
	buildAll(m, m.store)
	var want, got []string
	for i := range m.logs {
		shard := sharding.Shard(i + 1)
		d := dataOf(m, m.store, shard)
		if got, want := hashOf(m, d), hashOf(m, dataOf(m, m.plain, shard)); got != want {
			m.Fatalf("shard %d has the hash %+v with indexes, %+v without", shard, got, want)
		}
		r, err := d.scan()
		if err != nil {
			m.Fatal(err)
		}
		for r.seekPair(firstPlace); r.valid(); r.advance() {
			bucket := codec.NewDecoder(r.key()).U64()
			if row, _ := r.value(); d.Order(bucket).Ordered {
				want = append(want, fmt.Sprintf("%x%x = %x", indexPrefix(shard, bucket), r.key()[placeBytes:], expiryIn(row)))
			}
		}
		if err := r.close(); err != nil {
			m.Fatal(err)
		}
	}
	got = dumpShard(m, m.store, indexKeyspace)
	slices.Sort(got)
	slices.Sort(want)
	if !slices.Equal(got, want) {
		m.Fatalf("the index rows are\n%q, want\n%q", got, want)
	}
}

// Whatever happens to a shard, and however far its index is built, all listings find the same keys, and the
// index changes nothing else.
func TestIndexFollowsItsPairs(t *testing.T) {
	testkit.Slow(t)
	t.Parallel()
	indexedLists := 0
	for seed := range uint64(8) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			m := &indexModel{
				T: t, Rand: rand.New(rand.NewPCG(seed, 1)), fs: vfs.NewCrashableMem(), logs: make([][]Entry, 1), buckets: []uint64{1, 2}, calls: 1,
				cfg: Config{indexStepRows: 16, WriteBufferBytes: int64(seed % 2 << 14)}, plain: openMem(t),
			}
			m.store = openWith(t, m.fs, m.cfg)
			defer func() { closeStore(t, m.store) }()
			m.apply(1, codec.AppendLead(nil, 0, sharding.Slots-1), order(1, 1, true))
			for range 400 {
				m.step()
			}
			m.finish()
			indexedLists += m.indexedLists
		})
	}
	if indexedLists < 50 {
		t.Errorf("only %d listings had an index", indexedLists)
	}
}

// manyKeys returns a store's shard with n keys in bucket 1, which is ordered but not indexed yet.
func manyKeys(t tb, s *Store, n int) *Data {
	d := leading(t, s, 1)
	pairs := make([]kv.Pair, n)
	for i := range pairs {
		pairs[i].Key = fmt.Sprintf("k%04d", i)
	}
	run1(t, d, codec.AppendSet(nil, codec.Origin{}, 1, pairs))
	run1(t, d, order(1, 5, true))
	return d
}

// With the index, one page finds rare keys although it may examine only few rows.
func TestListingsUseTheIndex(t *testing.T) {
	s := openMem(t)
	d := manyKeys(t, s, 1000)
	buildAll(t, s)
	for _, o := range []KeyOrder{ByHash, ByKey, AnyOrder} {
		p, err := d.List(t.Context(), &Listing{Bucket: 1, Prefix: "k050", Order: o, MaxKeys: 100, MaxBytes: 1000, MaxRows: 20})
		if err != nil || len(p.Keys) != 10 || p.Next != 0 || p.NextKey != "" || p.Sorted != (o != ByHash) {
			t.Errorf("order %d: got %+v, %v, want a last page of 10 keys", o, p, err)
		}
	}
}

func TestBuildingContinuesAfterARestart(t *testing.T) {
	fs, cfg := vfs.NewMem(), Config{indexStepRows: 100}
	s := openWith(t, fs, cfg)
	manyKeys(t, s, 1000)
	for range 7 {
		build(t, s)
	}
	closeStore(t, s)
	s = openWith(t, fs, cfg)
	defer closeStore(t, s)
	d, steps := dataOf(t, s, 1), 0
	for ; s.Stats().IncompleteIndexes == 1 && build(t, s); steps++ {
	}
	if steps != 3 || !d.Indexed(1) {
		t.Errorf("after %d more steps the index is complete: %t; want 3 and true", steps, d.Indexed(1))
	}
}

// Building runs beside writes, deletes and snapshots, and never leaves a key too many or too few.
func TestBuildingBesideWrites(t *testing.T) {
	s := openWith(t, vfs.NewMem(), Config{indexStepRows: 8, WriteBufferBytes: 8 << 10})
	defer closeStore(t, s)
	d := manyKeys(t, s, 200)
	var builder sync.WaitGroup
	defer builder.Wait()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	builder.Go(func() {
		for ctx.Err() == nil {
			if worked, _ := s.BuildIndexes(false); !worked { // the store reports failures
				select {
				case <-s.IndexesDue():
				case <-ctx.Done():
				}
			}
		}
	})
	for round := range 10 {
		for i := 0; i < 20 || !d.Indexed(1); i++ {
			key := func() string { return fmt.Sprintf("k%04d", rand.IntN(400)) }
			run1(t, d, set(0, 1, key(), "1", key(), "1").Command)
			run1(t, d, del(0, 1, key(), key(), key()).Command)
			run1(t, d, codec.AppendChange(nil, codec.Origin{}, 1, []kv.Change{{Key: key(), Do: kv.ChangeSet}}))
			runtime.Gosched()
		}
		want, _ := followPages(t, d, Listing{Bucket: 1, MaxKeys: 1000, MaxBytes: 1 << 20})
		if got, _ := followPages(t, d, Listing{Bucket: 1, Order: ByKey, MaxKeys: 1000, MaxBytes: 1 << 20}); !slices.Equal(got, want) {
			t.Fatalf("round %d: the index has %q, want %q", round, got, want)
		}
		install(t, s, 1, streamed(t, d))
	}
}

func TestKnownKeysOfOneSlotUseAllPlaces(t *testing.T) {
	const bucket, keys = 1 | sharding.HashTags | sharding.OneSlot, 10_000
	known, remembered := new(knownKeys), 0
	for range 2 {
		for i := range uint64(keys) {
			if known.note(bucket, sharding.HashString(bucket, fmt.Sprint(i)), i<<1, true) {
				remembered++
			}
		}
	}
	if remembered < keys*98/100 {
		t.Errorf("%d of %d keys are known at their second write, want nearly all", remembered, keys)
	}
}
