package fsm

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/manykv/manykv/fsm/internal/layout"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// lastCopy is a shard with a random history. The machine that has applied all of it is the model.
type lastCopy struct {
	t    *testing.T
	rng  *rand.Rand
	d    *Data
	keys []string
	log  []Entry

	snapshot Position
	files    *vfs.MemFS // as of the last flush
	tables   []pebble.SSTableInfo
}

func newLastCopy(t *testing.T, seed uint64) *lastCopy {
	fs := vfs.NewCrashableMem()
	s := openOn(t, fs)
	t.Cleanup(func() { closeStore(t, s) })
	c := &lastCopy{t: t, rng: rand.New(rand.NewPCG(seed, 0)), d: leading(t, s, 1), keys: keysOf(layout.AllSlots, 600)}
	c.run(order(1, 1, true))
	c.write(600)
	buildAll(t, s)
	testkit.Must(t, s.CompactAll(t.Context()))
	if seed%4 > 0 { // it is a parent, a child, or a parent that a snapshot has moved to another keyspace
		if child := split(t, c.d, 2, sharding.Slots/2); seed%4 == 2 {
			c.d = child
		} else if seed%4 == 3 {
			install(t, s, 1, streamed(t, c.d))
		}
		c.keys = keysOf(c.d.Slots(), 600)
	}
	for _, commands := range []int{400, 100} {
		c.snapshot = c.d.Position()
		c.write(commands)
		testkit.Must(t, s.Flush())
	}
	c.files = killed(fs)
	stopped := openWith(t, c.files, Config{ReadOnly: true})
	defer closeStore(t, stopped)
	levels, err := stopped.db.SSTables()
	testkit.Must(t, err)
	c.tables = slices.Concat(levels...)
	c.write(200)
	return c
}

func (c *lastCopy) run(command []byte) {
	index := c.d.Position().Index + 1
	e := Entry{Index: index, Term: 1, Time: index, Command: command}
	c.log = append(c.log, e)
	c.d.Apply([]Entry{e})
}

// write applies commands of all kinds, and repeats some.
func (c *lastCopy) write(commands int) {
	for range commands {
		index := c.d.Position().Index
		o := codec.Origin{Client: 1 + c.rng.Uint64N(3), Seq: index + 1, Acked: index}
		pairs := make([]kv.Pair, 8)
		for i := range pairs {
			pairs[i] = kv.Pair{Key: c.keys[c.rng.IntN(len(c.keys))], Value: fmt.Append(nil, c.rng.Int64N(1<<60))}
		}
		p, other := pairs[0], pairs[1]
		version := pairsOf(c.t, c.d, []string{p.Key})[0].Version * c.rng.Uint64N(2)
		switch c.rng.IntN(11) {
		case 0:
			c.run(codec.AppendDelete(nil, o, 1, []string{p.Key, other.Key}))
		case 1:
			c.run(codec.AppendSetFor(nil, o, 1, time.Duration(1+c.rng.IntN(2000))*time.Millisecond, pairs[:3]))
		case 2:
			c.run(codec.AppendBundle(nil, [][]byte{codec.AppendIncrement(nil, o, 1, p.Key, 1), codec.AppendIncrement(nil, codec.Origin{}, 1, other.Key, 2)}))
		case 3:
			c.run(codec.AppendSwap(nil, o, 1, version, p))
		case 4:
			c.run(codec.AppendChange(nil, o, 1, []kv.Change{
				{Key: other.Key, Do: kv.ChangeKind(c.rng.IntN(4)), Value: other.Value}, {Key: p.Key, Check: true, Version: version},
			}))
			c.run(codec.AppendIncrement(nil, codec.Origin{}, 1, other.Key, 1))
		case 5:
			c.run(codec.AppendChange(nil, o, 1, []kv.Change{{Key: p.Key, Do: kv.ChangeSet, Value: p.Value, TTL: kv.KeepTTL}}))
		case 6:
			c.run(codec.AppendPiece(nil, o, 1, 0, p))
			o.Entry++
			c.run(codec.AppendLast(nil, o, 1, uint64(len(p.Value)), true, version, p))
		case 7:
			c.run(c.log[max(len(c.log)-1-c.rng.IntN(50), 0)].Command)
		case 8:
			c.run(codec.AppendSweep(nil, 2))
		default:
			c.run(codec.AppendSet(nil, o, 1, pairs))
		}
	}
}

// visiblePairs describes the pairs of a shard by key.
func visiblePairs(t *testing.T, d *Data) map[string]string {
	scan, err := d.Scan()
	testkit.Must(t, err)
	pairs := make(map[string]string)
	_, err = scan.From("", func(_ uint64, key []byte, p Pair) bool {
		pairs[string(key)] = fmt.Sprintf("%s@%d until %d", p.Value, p.Version, p.End)
		return true
	})
	testkit.Must(t, errors.Join(err, scan.Close()))
	return pairs
}

// salvage flips bits, salvages the shard, and compares it with the model. It returns the kind of loss.
func (c *lastCopy) salvage(bits int) string {
	t, fs := c.t, killed(c.files)
	for range bits {
		table := &c.tables[c.rng.IntN(len(c.tables))]
		info, err := fs.Stat(tablePath(table))
		testkit.Must(t, err)
		flipBit(t, fs, table, c.rng.Uint64N(8*uint64(info.Size())))
	}
	from, to := openWith(t, fs, Config{ReadOnly: true}), openOn(t, vfs.NewMem())
	defer closeStore(t, from)
	defer closeStore(t, to)
	v, err := from.Salvage(t.Context(), c.d.shard, c.snapshot, c.d.Slots())
	if errors.Is(err, ErrUnsalvageable) {
		return "everything"
	}
	testkit.Must(t, err)
	count, err := v.Count(t.Context(), v.Slots())
	testkit.Must(t, err)
	replay, err := v.CopyTo(t.Context(), to)
	testkit.Must(t, err)
	d := dataOf(t, to, c.d.shard)
	if got := len(visiblePairs(t, d)); got != int(count.Kept) {
		t.Fatalf("%d pairs were copied, but the count is %+v", got, count)
	}
	for _, e := range c.log {
		testkit.Must(t, replay.Apply(to, d.shard, e))
	}
	got, want := visiblePairs(t, d), visiblePairs(t, c.d)
	for key := range got {
		if got[key] != want[key] {
			t.Fatalf("%s: got %q, want %q", key, got[key], want[key])
		}
	}
	lost, leftOut := uint64(len(want)-len(got)), replay.LeftOut(v.Slots())
	if count.UncountedBytes == 0 && lost > count.Withheld+count.Unreadable+leftOut || lost > 0 && (v.Lossless() || !v.Affects(1, v.Slots())) {
		t.Fatalf("%d pairs are lost, but the count is %+v, and %d writes were left out", lost, count, leftOut)
	}
	checkSweptAndIndexed(t, d)
	switch {
	case v.recordLost:
		return "record"
	case v.sessionsLost():
		return "sessions"
	case leftOut > 0:
		return "writes"
	case v.Lossless():
		return "nothing"
	}
	return "pairs"
}

// checkSweptAndIndexed checks that sweeps find all pairs with a TTL, and that the index has the others.
func checkSweptAndIndexed(t *testing.T, d *Data) {
	runAt(t, d, 1<<20, codec.AppendSweep(nil, 1<<20))
	run1(t, d, order(1, 2, true))
	buildAll(t, d.store)
	testkit.Must(t, d.drain())
	start, end := d.state.Area().Pairs(1)
	stored, indexed := storedIn(t, d.store, pebble.KeyRange{Start: start, End: end}), storedIn(t, d.store, indexSpan(d.shard))
	if want := len(visiblePairs(t, d)); stored != want || indexed != want {
		t.Fatalf("%d pairs are stored and %d indexed, want %d", stored, indexed, want)
	}
}

func TestSalvagedPairsAreRightOrMissing(t *testing.T) {
	testkit.SkipIfShort(t)
	t.Parallel()
	losses := make(map[string]int)
	for seed := range uint64(4) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			c := newLastCopy(t, seed)
			for try := range 20 {
				losses[c.salvage(min(try, 1+try%2))]++
			}
		})
	}
	t.Log(losses)
	for _, kind := range []string{"nothing", "writes", "sessions", "record"} {
		if losses[kind] == 0 {
			t.Errorf("no try has lost %s", kind)
		}
	}
}

func TestSalvageFinishesAnInterruptedEntry(t *testing.T) {
	fs := vfs.NewMem()
	s := openOn(t, fs)
	d := leading(t, s, 1)
	mustApply(t, d, set(2, 1, "k", "v"))
	testkit.Must(t, s.Flush())
	rec, head := d.rec, make([]byte, layout.VersionBytes+layout.ExpiryBytes)
	layout.PutHead(head, 3, 500)
	rec.Index, rec.Unfinished = 3, layout.EncodeHeads(map[string][]byte{string(layout.PairKey(d.keyspace(), 1, []byte("k"))): head})
	testkit.Must(t, s.db.Set(layout.LocalKey(1, ""), rec.Append(nil), pebble.NoSync))
	closeStore(t, s)

	from, to := openWith(t, fs, Config{ReadOnly: true}), openMem(t)
	defer closeStore(t, from)
	v, err := from.Salvage(t.Context(), 1, Position{}, layout.AllSlots)
	testkit.Must(t, err)
	_, err = v.CopyTo(t.Context(), to)
	testkit.Must(t, err)
	if got, want := visiblePairs(t, dataOf(t, to, 1))["k"], "v@3 until 500"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
