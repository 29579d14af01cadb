package fsm

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/manykv/manykv/fsm/internal/apply"
	"github.com/manykv/manykv/fsm/internal/layout"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// These tests check the table "The work of an entry" in doc.go.

// orderedShard returns shard 1, in which bucket 1 has an index.
func (m *meter) orderedShard(t tb) *Data {
	d := leading(t, m.Store, 1)
	run1(t, d, order(1, 1, true))
	buildAll(t, m.Store)
	return d
}

// drawKeys stores values at one of the limits, unless they are there, and returns keys for a command, which may repeat.
func drawKeys(t *rapid.T, d *Data, stored map[string]int) (keys []string, distinctBytes, allBytes int) {
	shape := rapid.SampledFrom([]struct{ keys, keyBytes, valueBytes int }{
		{keys: 9, keyBytes: 1, valueBytes: kv.MaxValueBytes},
		{keys: 8, keyBytes: 2, valueBytes: kv.MaxValueBytes},
		{keys: 700, keyBytes: 3, valueBytes: 100_000},
		{keys: 10_000, keyBytes: 4, valueBytes: 1000},
		{keys: 60, keyBytes: 4<<10 - 2, valueBytes: mib},
	}).Draw(t, "data")
	prefix := strings.Repeat("k", shape.keyBytes-1) + ":"
	if stored[prefix] == 0 {
		stored[prefix] = len(storeValues(t, d, prefix, shape.keys, noise(shape.valueBytes)))
	}
	n := shape.keys
	if shape.valueBytes >= 100_000 && shape.keyBytes < 100 {
		n *= rapid.SampledFrom([]int{1, 2, 10}).Draw(t, "repetitions")
	}
	for i := range n {
		keys = append(keys, fmt.Sprint(prefix, i%shape.keys))
	}
	return keys, shape.keys * shape.valueBytes, n * shape.valueBytes
}

// A leader refuses exactly the changes that touch too much. Whether it does or not, as a leader of an older
// version, applying them takes little memory, and writes each value once.
func TestWorkOfChangesIsBounded(t *testing.T) {
	testkit.Slow(t)
	m := openMeter(t)
	d, stored := m.orderedShard(t), make(map[string]int)
	rapid.Check(t, func(t *rapid.T) {
		keys, distinctBytes, allBytes := drawKeys(t, d, stored)
		c := rapid.SampledFrom([]kv.Change{
			newTTL, {Do: kv.ChangeTTL}, {Do: kv.ChangeTTL, TTL: kv.MaxTTL}, {Check: true, Do: kv.ChangeTTL}, {Do: kv.ChangeDelete}, {Do: kv.ChangeSet, TTL: kv.KeepTTL},
		}).Draw(t, "change")
		if c.Check {
			mustApply(t, d, Entry{Index: d.Position().Index + 1, Term: 1, Command: changeAll(keys, kv.Change{Do: kv.ChangeTTL})})
			c.Version = d.Position().Index
		}
		command := changeAll(keys, c)
		if _, err := codec.CheckWrite((kv.Limits{}).WithDefaults(), command); err != nil {
			t.Fatal(err)
		}
		touched, _, err := d.TouchedBytes(t.Context(), [][]byte{command}, kv.MaxTouchedBytes)
		if tooLarge := allBytes > kv.MaxTouchedBytes; errors.Is(err, kv.ErrTooLarge) != tooLarge || !tooLarge && touched != allBytes {
			t.Fatalf("a change of %d bytes of values: touches %d, error %v", allBytes, touched, err)
		}
		limit := work{memory: 32 * mib, written: 4 * mib, allocated: 64*mib + 6*distinctBytes}
		if c.Do == kv.ChangeTTL {
			limit.written += distinctBytes
		} else {
			delete(stored, strings.TrimSuffix(keys[0], "0"))
		}
		m.measure(t, 1, 0, command).within(t, limit)
	})
}

// updateAll returns a command that swaps or increments keys. Those that are missing are created with a TTL.
func updateAll(kind codec.Kind, o codec.Origin, keys []string) []byte {
	if kind == codec.KindIncrementMany {
		return codec.AppendIncrementMany(nil, o, 1, time.Hour, keys, make([]int64, len(keys)), firstPositions(len(keys)))
	}
	changes := make([]kv.Change, len(keys))
	for i, key := range keys {
		changes[i] = kv.Change{Key: key, Check: true, Do: kv.ChangeSet, TTL: time.Hour}
	}
	return codec.AppendSwapMany(nil, o, 1, changes, firstPositions(len(keys)))
}

func TestWorkOfSwapsAndIncrementsIsBounded(t *testing.T) {
	testkit.Slow(t)
	for kind, bytesPerKey := range map[codec.Kind]int{codec.KindSwapMany: 25, codec.KindIncrementMany: 8} {
		t.Run(kind.String(), func(t *testing.T) {
			m := openMeter(t)
			d := m.orderedShard(t)
			large := storeValues(t, d, "large", kv.MaxTouchedBytes/kv.MaxValueBytes, noise(kv.MaxValueBytes))
			var tiny []string
			for _, p := range tinyPairs(kv.MaxCommandBytes, 0)[:kv.MaxCommandBytes/bytesPerKey] {
				tiny = append(tiny, p.Key)
			}
			for i, c := range []struct {
				keys      []string
				refusal   error
				allocated int
			}{
				{tiny, nil, 128 * mib},
				{large, nil, 3 * kv.MaxTouchedBytes},
				// A leader proposes even this if the values are in its log, but not applied yet.
				{slices.Repeat(large, 10), kv.ErrTooLarge, 3 * kv.MaxTouchedBytes},
			} {
				command := updateAll(kind, by(1, uint64(1+i), 0), c.keys)
				if _, _, err := d.TouchedBytes(t.Context(), [][]byte{command}, kv.MaxTouchedBytes); !errors.Is(err, c.refusal) {
					t.Errorf("measuring %d keys: got %v, want %v", len(c.keys), err, c.refusal)
				}
				got := m.measure(t, 1, 0, command)
				t.Logf("%d keys in %d bytes: %v", len(c.keys), len(command), got)
				got.within(t, work{memory: 32 * mib, written: 8 * mib, allocated: c.allocated})
			}
		})
	}
}

func TestWhatIsTouched(t *testing.T) {
	d := leading(t, openMem(t), 1)
	keys := storeValues(t, d, "k", 3, noise(1000))
	run1(t, d, changeAll(keys[2:], kv.Change{Do: kv.ChangeTTL, TTL: time.Millisecond}))
	runAt(t, d, 100, nil)
	increment := codec.AppendIncrement(nil, codec.Origin{}, 1, keys[0], 1)
	for name, c := range map[string]struct {
		commands     [][]byte
		want, copied int
	}{
		"checks, one of them of an expired pair": {[][]byte{changeAll(keys, kv.Change{Check: true})}, 3000, 0},
		"a single check":                         {[][]byte{changeAll(keys[:1], kv.Change{Check: true})}, 0, 0},
		"a single TTL":                           {[][]byte{changeAll(keys[:1], newTTL)}, 1000, 1077},
		"sets":                                   {[][]byte{changeAll(keys, kv.Change{Do: kv.ChangeSet})}, 0, 0},
		"a blind delete":                         {[][]byte{del(0, 1, keys...).Command}, 0, 0},
		"missing keys":                           {[][]byte{changeAll([]string{"x", "y"}, newTTL)}, 0, 150},
		"a batch of one swap":                    {[][]byte{codec.AppendSwapMany(nil, codec.Origin{}, 1, []kv.Change{{Key: keys[0], Check: true, Do: kv.ChangeSet}}, []int{0})}, 1000, 0},
		"several commands":                       {[][]byte{increment, increment, changeAll(keys[:2], newTTL)}, 4000, 2154},
	} {
		if got, copied, err := d.TouchedBytes(t.Context(), c.commands, kv.MaxTouchedBytes); got != c.want || copied != c.copied || err != nil {
			t.Errorf("%s: touches %d bytes and copies %d, error %v, want %d and %d", name, got, copied, err, c.want, c.copied)
		}
	}
}

// Applying refuses only the command with the foreign key, so the others must not go unmeasured.
func TestForeignKeysCannotBeMeasured(t *testing.T) {
	d := dataOf(t, openMem(t), 1)
	run1(t, d, codec.AppendLead(nil, 0, 0))
	if _, _, err := d.TouchedBytes(t.Context(), [][]byte{changeAll([]string{"a"}, newTTL)}, kv.MaxTouchedBytes); !errors.Is(err, kv.ErrUnavailable) {
		t.Errorf("got %v, want %v", err, kv.ErrUnavailable)
	}
}

// tinyPairs returns distinct pairs that fill so many bytes of a command.
func tinyPairs(bytes, from int) (pairs []kv.Pair) {
	for i := from; len(pairs) < bytes/5; i++ {
		pairs = append(pairs, kv.Pair{Key: string([]byte{byte(i & 127), byte(i >> 7 & 127), byte(i >> 14)})})
	}
	return pairs
}

// leaveCallsOpen makes clients begin calls with an unfinished value each.
func leaveCallsOpen(t tb, d *Data, clients, calls int) {
	var entries []Entry
	for i := range uint64(clients * calls) {
		command := codec.AppendPiece(nil, by(1+i/uint64(calls), 1+i%uint64(calls), 0), 1, 0, kv.Pair{Key: "k", Value: []byte("v")})
		entries = append(entries, Entry{Index: d.Position().Index + 1 + i, Term: 1, Command: command})
	}
	mustApply(t, d, entries...)
}

// lastPiece is the highest number that a piece of a value can have.
const lastPiece = kv.MaxValueBytes/kv.MinPieceBytes - 1

// storeAllPiecesButLast begins the largest value in the smallest pieces, and returns the piece that is missing.
func storeAllPiecesButLast(t tb, d *Data) kv.Pair {
	piece := kv.Pair{Key: "k", Value: noise(kv.MinPieceBytes)}
	var entries []Entry
	for i := range uint64(lastPiece) {
		command := codec.AppendPiece(nil, by(1, 1, uint32(i)), 1, i*kv.MinPieceBytes, piece)
		entries = append(entries, Entry{Index: d.Position().Index + 1 + i, Term: 1, Command: command})
	}
	mustApply(t, d, entries...)
	return piece
}

// worstEntries has, for each other kind of entry, a function that prepares the worst data and returns the command.
var worstEntries = map[string]struct {
	now     uint64
	prepare func(t tb, d *Data) []byte
	limit   work
}{
	"set with a TTL": {0, func(tb, *Data) []byte {
		return codec.AppendSetFor(nil, by(1, 1, 0), 1, time.Hour, tinyPairs(kv.MaxCommandBytes-100, 0))
	}, work{memory: 32 * mib, written: 8 * mib, allocated: 128 * mib}},
	"bundle": {0, func(tb, *Data) []byte {
		var commands [][]byte
		for client := range 64 {
			commands = append(commands, codec.AppendSetFor(nil, by(uint64(1+client), 1, 0), 1, time.Hour, tinyPairs(4000, 1000*client)))
		}
		return codec.AppendBundle(nil, commands)
	}, work{memory: 32 * mib, written: 8 * mib, allocated: 128 * mib}},
	"last piece": {0, func(t tb, d *Data) []byte {
		piece := storeAllPiecesButLast(t, d)
		return codec.AppendLast(nil, by(1, 1, lastPiece), 1, lastPiece*kv.MinPieceBytes, false, 0, piece)
	}, work{memory: 32 * mib, written: 9 * mib, allocated: 64 * mib}},
	"cancel of many keys and pieces": {0, func(t tb, d *Data) []byte {
		storeAllPiecesButLast(t, d)
		var keys []string
		for _, p := range tinyPairs(kv.MaxCommandBytes-100, 0) {
			keys = append(keys, p.Key)
		}
		return codec.AppendCancel(nil, by(1, 1, lastPiece), 1, keys)
	}, work{memory: mib, written: mib, allocated: 8 * mib}},
	"drop": {0, func(t tb, d *Data) []byte {
		storeValues(t, d, strings.Repeat("k", 4000), 5000, nil)
		return codec.AppendDrop(nil, 1)
	}, work{memory: 4 * mib, written: mib, allocated: 8 * mib}},
	"expiry of all sessions": {apply.SessionTTL, func(t tb, d *Data) []byte {
		leaveCallsOpen(t, d, apply.MaxSessions, 3)
		return set(0, 1, "k", "v").Command
	}, work{memory: 32 * mib, written: 8 * mib, allocated: 128 * mib}},
	"spill": {0, func(t tb, d *Data) []byte {
		addClients(t, d)
		return AppendSpill(nil)
	}, work{memory: 16 * mib, written: 4 * mib, allocated: 32 * mib}},
	"split with spilled sessions": {0, func(t tb, d *Data) []byte {
		for d.SessionBytes() < 16*mib { // the leader's limit
			addClients(t, d)
			run1(t, d, AppendSpill(nil))
		}
		return codec.AppendSplit(nil, 2, 1, nil)
	}, work{memory: 96 * mib, written: 48 * mib, allocated: 320 * mib}},
	"split": {0, func(t tb, d *Data) []byte {
		leaveCallsOpen(t, d, apply.MaxSessions, 1)
		return codec.AppendSplit(nil, 2, 1, nil)
	}, work{memory: 64 * mib, written: 32 * mib, allocated: 192 * mib}},
}

func TestWorkOfOtherEntriesIsBounded(t *testing.T) {
	testkit.Slow(t)
	for name, c := range worstEntries {
		t.Run(name, func(t *testing.T) {
			m := openMeter(t)
			got := m.measure(t, 1, c.now, c.prepare(t, m.orderedShard(t)))
			t.Log(got)
			got.within(t, c.limit)
		})
	}
}

func TestWorkOfAddingUsersIsBounded(t *testing.T) {
	m := openMeter(t)
	c := catalogueOf(t, m.Store)
	commands := addAdmins(t, 1000)
	for _, command := range commands[:len(commands)-1] {
		mustApply(t, c, Entry{Index: c.Position().Index + 1, Term: 1, Command: command})
	}
	got := m.measure(t, sharding.Meta, 0, commands[len(commands)-1])
	t.Log(got)
	got.within(t, work{memory: 64 * mib, written: 17 * mib, allocated: 320 * mib})
}

func TestSessionBytesFollowTheRows(t *testing.T) {
	s := openMem(t)
	d := leading(t, s, 1)
	leaveCallsOpen(t, d, 3, 5)
	want := sessionBytesInMemory(d)
	restored := openMem(t)
	install(t, restored, 1, streamed(t, d))
	if got, loaded := d.SessionBytes(), dataOf(t, restored, 1).SessionBytes(); got != want || loaded != want {
		t.Errorf("got %d bytes, and %d after a restore, want %d", got, loaded, want)
	}
	runAt(t, d, apply.SessionTTL, set(0, 1, "k", "v").Command)
	if got, pieces := d.SessionBytes(), rowsOf(t, s, 1, layout.TagPiece); got != 0 || len(pieces) > 0 {
		t.Errorf("after all sessions have expired, got %d bytes and the pieces %q, want none", got, pieces)
	}
}

func TestExpireCommandsAreDivided(t *testing.T) {
	testkit.Slow(t)
	for name, c := range map[string]struct {
		keys, keyBytes, valueBytes int
		want                       []int
	}{
		"small pairs":  {keys: 1500, keyBytes: 1, valueBytes: 10, want: []int{1000, 500}},
		"large values": {keys: 18, keyBytes: 1, valueBytes: kv.MaxValueBytes, want: []int{16, 2}},
		"long keys":    {keys: 6, keyBytes: 64 << 10, valueBytes: 10, want: []int{4, 2}},
	} {
		t.Run(name, func(t *testing.T) {
			m := openMeter(t)
			d := m.orderedShard(t)
			keys := storeValues(t, d, strings.Repeat("k", c.keyBytes), c.keys, make([]byte, c.valueBytes))
			run1(t, d, changeAll(keys, kv.Change{Do: kv.ChangeTTL, TTL: time.Millisecond}))
			var got []int
			for s := (&sweptShard{t: t, sweeper: d.NewSweeper(), now: 100}); s.sweeper.Due(s.now); {
				for _, command := range s.round() {
					_, body, _ := codec.Header(command)
					rows, _ := apply.DecodeExpire(body)
					got = append(got, len(rows))
					m.measure(t, 1, s.now, command).within(t, work{memory: 32 * mib, written: 4 * mib, allocated: 16*mib + kv.MaxTouchedBytes})
				}
			}
			if !slices.Equal(got, c.want) {
				t.Errorf("got commands of %v rows, want %v", got, c.want)
			}
		})
	}
}
