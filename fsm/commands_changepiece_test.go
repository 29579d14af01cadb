package fsm

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/manykv/manykv/fsm/internal/events"
	"github.com/manykv/manykv/fsm/internal/layout"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// oneSlot is a bucket whose keys can all change together.
const oneSlot = 1 | sharding.HashTags | sharding.OneSlot

// cutChange returns the commands of a call of client 1.
func cutChange(seq, bucket uint64, entryBytes int, changes ...kv.Change) [][]byte {
	return codec.CutChange(by(1, seq, 0), bucket, changes, entryBytes, sharding.HashString)
}

func setTo(key, value string) kv.Change {
	return kv.Change{Key: key, Do: kv.ChangeSet, Value: []byte(value)}
}

// manyChanges returns a copy of a change for each of n keys.
func manyChanges(n, keyBytes int, c kv.Change) []kv.Change {
	changes := make([]kv.Change, n)
	for i := range changes {
		c.Key = fmt.Sprintf("%0*d", keyBytes, i)
		changes[i] = c
	}
	return changes
}

// storePieces applies all commands but the last, which it returns.
func storePieces(t *testing.T, d *Data, commands [][]byte) (end []byte) {
	t.Helper()
	for _, piece := range commands[:len(commands)-1] {
		wantResult(t, "a piece", run1(t, d, piece), 0, nil)
	}
	return commands[len(commands)-1]
}

func wantPairs(t *testing.T, d *Data, keys string, want ...string) {
	t.Helper()
	if got := look(t, d, oneSlot, strings.Fields(keys)...); !slices.Equal(got, want) {
		t.Errorf("%s are %.40q, want %.40q", keys, got, want)
	}
}

// Whatever happens between its pieces, a change is applied once, in order, and only with its end.
func TestAChangeInPieces(t *testing.T) {
	t.Parallel()
	long := strings.Repeat("0123456789", 300)
	commands := cutChange(1, oneSlot, 1, setTo("a", "first"), setTo("b", long), kv.Change{Key: "old", Check: true, Version: 2, Do: kv.ChangeDelete},
		setTo("gone", "x"), setTo("a", "second"), kv.Change{Key: "gone", Do: kv.ChangeDelete})
	for _, between := range []string{"nothing", "restart", "snapshot", "split"} {
		t.Run(between, func(t *testing.T) {
			fs := vfs.NewMem()
			s := openOn(t, fs)
			defer func() { closeStore(t, s) }()
			d := leading(t, s, 1)
			mustApply(t, d, set(2, oneSlot, "old", "1"))
			end := storePieces(t, d, commands)
			switch between {
			case "restart":
				closeStore(t, s)
				s = openOn(t, fs)
				d = dataOf(t, s, 1)
			case "snapshot":
				install(t, s, 1, streamed(t, d))
			case "split":
				parent := d
				d = split(t, parent, 2, sharding.SlotOf(sharding.HashString(oneSlot, "a")))
				wantResult(t, "the end in the parent", run1(t, parent, end), 0, ErrNotOwner)
			}
			storePieces(t, d, commands)
			wantPairs(t, d, "a b old gone", "-", "-", "1@2", "-")
			version := d.Position().Index + 1
			wantResult(t, "the end", run1(t, d, end), version, nil)
			wantResult(t, "the end again", run1(t, d, storePieces(t, d, commands)), version, nil)
			wantPairs(t, d, "a b old gone", fmt.Sprint("second@", version), fmt.Sprint(long, "@", version), "-", "-")
			if left := rowsOf(t, s, d.shard, layout.TagPiece); len(left) > 0 {
				t.Errorf("%d pieces are left", len(left))
			}
		})
	}
}

func TestARefusedChangeLeavesNothing(t *testing.T) {
	t.Parallel()
	sets := manyChanges(3, 1, setTo("", strings.Repeat("v", 1000)))
	with := func(last kv.Change) [][]byte { return cutChange(1, oneSlot, 1, append(slices.Clip(sets), last)...) }
	withEnd := func(commands [][]byte, replace func(end []byte) []byte) [][]byte {
		commands[len(commands)-1] = replace(commands[len(commands)-1])
		return commands
	}
	judged := func(verdict uint64) [][]byte {
		return withEnd(with(kv.Change{Key: "w", Check: true, Absence: 5}), func(end []byte) []byte { return codec.WithVerdict(end, verdict) })
	}
	for name, c := range map[string]struct {
		commands [][]byte
		value    uint64
		err      error
	}{
		"another version":        {with(kv.Change{Key: "w", Check: true, Version: 9}), 0, kv.ErrConflict},
		"a key has existed":      {judged(codec.Existed), codec.ExistedValue, kv.ErrConflict},
		"another term's verdict": {judged(2), 0, kv.ErrConflict},
		"cancelled": {withEnd(with(sets[0]), func(end []byte) []byte {
			cancellation, err := codec.Cancellation(end)
			testkit.Must(t, err)
			return cancellation
		}), 0, kv.ErrNoSpace},
	} {
		s := openMem(t)
		d := leading(t, s, 1)
		end := storePieces(t, d, c.commands)
		wantResult(t, name, run1(t, d, end), c.value, c.err)
		wantResult(t, name+", and then a valid copy", run1(t, d, judged(1)[len(c.commands)-1]), c.value, c.err)
		wantPairs(t, d, "0 1 2", "-", "-", "-")
		if left := rowsOf(t, s, 1, layout.TagPiece); len(left) > 0 {
			t.Errorf("%s: %d pieces are left", name, len(left))
		}
	}
}

// An abandoned change of the largest size must not keep its shard from splitting.
func TestASplitCopiesALargeChange(t *testing.T) {
	t.Parallel()
	d := leading(t, openMem(t), 1)
	end := storePieces(t, d, cutChange(1, oneSlot, kv.MaxCommandBytes, manyChanges(4, 1, setTo("", strings.Repeat("v", 8*mib-1)))...))
	child := split(t, d, 2, sharding.SlotOf(sharding.HashString(oneSlot, "0")))
	version := child.Position().Index + 1
	wantResult(t, "the end", run1(t, child, end), version, nil)
	wantPairs(t, child, "3", fmt.Sprint(strings.Repeat("v", 8*mib-1), "@", version))
}

// A client sends only the pieces again that are not applied, and the leader must still measure all.
func TestStoredPiecesAreMeasured(t *testing.T) {
	t.Parallel()
	d := leading(t, openMem(t), 1)
	wantResult(t, "the sets", run1(t, d, codec.AppendChange(nil, codec.Origin{}, oneSlot, manyChanges(100, 50, setTo("", "seven b")))), 2, nil)
	commands := cutChange(1, oneSlot, 1, manyChanges(101, 50, kv.Change{Do: kv.ChangeDelete})...)
	for i, piece := range commands {
		for _, sent := range [][][]byte{commands, commands[i:]} {
			if touched, _, err := d.TouchedBytes(t.Context(), sent, kv.MaxTouchedBytes); touched != 700 || err != nil {
				t.Errorf("with %d pieces stored and %d sent: %d bytes, %v; want 700", i, len(sent), touched, err)
			}
		}
		if r := run1(t, d, piece); i == len(commands)-1 {
			wantResult(t, "the end", r, 100, nil)
		} else if i%2 == 1 {
			testkit.Must(t, d.drain())
		}
	}
}

// lostSessions is a recovery that has lost the sessions, and can still read some pieces.
type lostSessions struct {
	lostRows
	pieces [][]byte
}

func (r lostSessions) Pieces(_ []byte, visit func([]byte) error) (err error) {
	for _, piece := range r.pieces {
		err = errors.Join(err, visit(piece))
	}
	return err
}

func TestARecoveryLeavesOutAWholeChange(t *testing.T) {
	t.Parallel()
	d := leading(t, openMem(t), 1)
	mustApply(t, d, set(2, oneSlot, "0", "old", "1", "old", "2", "old", "other", "old"))
	commands := cutChange(1, oneSlot, 1, manyChanges(3, 1, setTo("", strings.Repeat("v", 1020)))...)
	d.state.Recovery = lostSessions{lostRows{&Replay{sessionsLost: true}}, commands[:1]}
	for _, command := range commands[1:] {
		wantResult(t, "a command", run1(t, d, command), 0, kv.ErrUnknown)
	}
	wantPairs(t, d, "0 1 2 other", "-", "-", "-", "old@2")
}

func TestAbsencesEndWithASet(t *testing.T) {
	t.Parallel()
	s := openMem(t)
	d := leading(t, s, 1)
	track := func(key string) func() bool {
		end := cutChange(1, 1, 1, kv.Change{Key: key, Check: true, Absence: d.TrackAbsences(1, []string{key})[0]})[0]
		w, err := codec.DecodeWrite(end)
		testkit.Must(t, err)
		return func() bool { return d.StillAbsent(w.Piece) }
	}
	change := func(changes ...kv.Change) func() {
		return func() { run1(t, d, codec.AppendChange(nil, codec.Origin{}, 1, changes)) }
	}
	remove := kv.Change{Key: "k", Do: kv.ChangeDelete}
	others := func(n int) func() {
		return func() {
			for i := range n {
				d.TrackAbsences(1, []string{fmt.Sprint(n, ":", i)})
			}
		}
	}
	after := func(minutes uint64) func() {
		return func() { runAt(t, d, d.Time()+minutes*60_000, codec.AppendSweep(nil, 1)) }
	}
	for _, c := range []struct {
		name  string
		steps []func()
		want  bool
	}{
		{"a set and a delete in one command", []func(){change(setTo("k", ""), remove)}, false},
		{"an increment", []func(){func() { run1(t, d, codec.AppendIncrement(nil, codec.Origin{}, 1, "k", 1)) }, change(remove)}, false},
		{"an expiry", []func(){change(kv.Change{Key: "k", Do: kv.ChangeSet, TTL: time.Second}), after(1)}, false},
		{"deletes", []func(){change(remove), func() { mustApply(t, d, del(d.Position().Index+1, 1, "k")) }}, true},
		{"a refused set", []func(){change(kv.Change{Key: "k", Check: true, Version: 1, Do: kv.ChangeSet})}, true},
		{"other keys", []func(){change(manyChanges(5000, 4, setTo("", ""))...), change(manyChanges(5000, 4, remove)...)}, true},
		{"another bucket", []func(){func() { mustApply(t, d, set(d.Position().Index+1, 2, "k", "")) }}, true},
		{"another reader", []func(){func() { track("k") }}, true},
		{"a snapshot", []func(){func() { install(t, s, 1, streamed(t, d)) }}, false},
		{"a quarter of an hour", []func(){after(15)}, true},
		{"half an hour", []func(){after(15), after(15)}, false},
		{"half a table of other keys", []func(){others(storeAbsences)}, true},
		{"a table of other keys", []func(){others(2 * storeAbsences)}, false},
	} {
		stillAbsent := track("k")
		for _, step := range c.steps {
			step()
		}
		track("k") // a later reader must not revive it
		if got := stillAbsent(); got != c.want {
			t.Errorf("after %s, the key is still absent: %t, want %t", c.name, got, c.want)
		}
	}
}

// A watcher that is between two requests gets all events of a change, although the shard usually keeps fewer.
func TestALargeChangeBorrowsMemoryForItsEvents(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := openWith(t, vfs.NewMem(), Config{EventBytes: mib})
		defer closeStore(t, s)
		d := leading(t, s, 1)
		_, after, err := eventsNow(d, &Watch{Bucket: oneSlot, After: 1, MaxBytes: 1})
		testkit.Must(t, err)
		run1(t, d, storePieces(t, d, cutChange(1, oneSlot, kv.MaxCommandBytes, manyChanges(200, 3, setTo("", strings.Repeat("v", 33_000)))...)))
		mustApply(t, d, set(d.Position().Index+1, oneSlot, "later", ""))
		if got, _, err := eventsNow(d, &Watch{Bucket: oneSlot, Prefix: "0", After: after, MaxBytes: 1}); len(got) != 100 || err != nil {
			t.Errorf("got %d events, %v; want 100", len(got), err)
		}
		time.Sleep(loanTime + time.Second)
		if size, _ := d.events.Usage(); size > mib+events.ChunkBytes || s.eventLoans.Load() != 0 {
			t.Errorf("the events still take %d bytes, and the loans %d", size, s.eventLoans.Load())
		}
	})
}

// This checks the table "The work of an entry" in doc.go, with the most keys and the longest ones that they can have.
func TestWorkOfLargeChangesIsBounded(t *testing.T) {
	testkit.Slow(t)
	const keyBytes = 32*mib/kv.MaxChanges - 1
	m := openMeter(t)
	d := leading(t, m.Store, 1)
	run1(t, d, order(oneSlot, 1, true))
	buildAll(t, m.Store)
	seq := uint64(0)
	end := func(changes []kv.Change) []byte {
		seq++
		return storePieces(t, d, cutChange(seq, oneSlot, kv.MaxCommandBytes, changes...))
	}
	check := func(name string, command []byte, memory, written int) {
		got := m.measure(t, 1, 0, command)
		t.Logf("%s: %v", name, got)
		got.within(t, work{memory: memory * mib, written: written * mib, allocated: 2048 * mib})
	}
	largest := manyChanges(4, 1, kv.Change{Do: kv.ChangeSet, Value: noise(8*mib - 1)})
	check("large values", end(largest), 80, 33)
	sets := manyChanges(kv.MaxChanges, keyBytes, kv.Change{Do: kv.ChangeSet, Value: []byte("v"), TTL: time.Hour})
	check("sets", end(sets), 192, 128)

	check("deletes", end(manyChanges(kv.MaxChanges, keyBytes, kv.Change{Do: kv.ChangeDelete})), 192, 128)

	const ttlKeyBytes = maxRewrittenKeyBytes / kv.MaxChanges
	ttls := func(keyBytes int) []kv.Change {
		return manyChanges(kv.MaxChanges, keyBytes, kv.Change{Do: kv.ChangeTTL, TTL: 2 * time.Hour})
	}
	const want = "too large: the keys to give a TTL have 8500000 bytes, at most 8388608 are allowed in one change"
	if _, _, err := d.TouchedBytes(t.Context(), cutChange(1, oneSlot, kv.MaxCommandBytes, ttls(ttlKeyBytes+1)...), kv.MaxTouchedBytes); fmt.Sprint(err) != want {
		t.Errorf("got %v, want %s", err, want)
	}
	sets = manyChanges(kv.MaxChanges, ttlKeyBytes, kv.Change{Do: kv.ChangeSet})
	values := noise(kv.MaxTouchedBytes)
	for i := range sets {
		sets[i].Value, values = values[:kv.MaxTouchedBytes/kv.MaxChanges], values[kv.MaxTouchedBytes/kv.MaxChanges:]
	}
	for some := range slices.Chunk(sets, 40_000) {
		testkit.Must(t, run1(t, d, end(some)).Err)
	}
	check("new TTLs", end(ttls(ttlKeyBytes)), 288, 320)
	last := &sets[len(sets)-1]
	wantPairs(t, d, last.Key, fmt.Sprintf("%s@%d", last.Value, d.Position().Index))

	end(largest)
	end(largest)
	check("a split", codec.AppendSplit(nil, 2, sharding.SlotOf(sharding.HashString(oneSlot, "")), nil), 160, 65)
	if len(d.Children()) != 1 {
		t.Error("the shard has not split")
	}
}
