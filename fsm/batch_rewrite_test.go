package fsm

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"pgregory.net/rapid"

	"github.com/manykv/manykv/fsm/internal/layout"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/host/diskspace"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// noise returns bytes that cannot be compressed.
func noise(size int) []byte {
	b := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{byte(size)}).Read(b)
	return b
}

// storeValues sets n keys to a value, and returns them.
func storeValues(t tb, d *Data, prefix string, n int, value []byte) (keys []string) {
	t.Helper()
	var pairs []kv.Pair
	for i := range n {
		keys = append(keys, fmt.Sprint(prefix, i))
		pairs = append(pairs, kv.Pair{Key: keys[i], Value: value})
	}
	for some := range slices.Chunk(pairs, max(1, kv.MaxCommandBytes/(len(prefix)+16+len(value)))) {
		wantResult(t, "set", run1(t, d, codec.AppendSet(nil, codec.Origin{}, 1, some)), 0, nil)
	}
	return keys
}

// changeAll returns a command that makes the same change of each key.
func changeAll(keys []string, c kv.Change) []byte {
	changes := make([]kv.Change, len(keys))
	for i, key := range keys {
		changes[i] = c
		changes[i].Key = key
	}
	return codec.AppendChange(nil, codec.Origin{}, 1, changes)
}

var newTTL = kv.Change{Do: kv.ChangeTTL, TTL: time.Hour}

// pairsOf returns the pairs of keys of bucket 1.
func pairsOf(t tb, d *Data, keys []string) (pairs []Pair) {
	t.Helper()
	err := d.Get(1, keys, func(_ int, p Pair) error {
		p.Value = bytes.Clone(p.Value)
		pairs = append(pairs, p)
		return nil
	})
	if err != nil {
		t.Errorf("get: %v", err)
	}
	return pairs
}

// Replicas of older versions write each entry in one batch, so the steps must lead to the same rows.
func TestStepsDoNotMatter(t *testing.T) {
	t.Parallel()
	keys := []string{"a", "b", "c", "d"}
	change := rapid.Custom(func(t *rapid.T) kv.Change {
		return kv.Change{
			Key:   rapid.SampledFrom(keys).Draw(t, "key"),
			Do:    rapid.SampledFrom([]kv.ChangeKind{kv.ChangeSet, kv.ChangeTTL, kv.ChangeTTL, kv.ChangeDelete}).Draw(t, "do"),
			Value: noise(rapid.SampledFrom([]int{0, 1, 8, 20, 2 * tableBlock}).Draw(t, "size")),
			TTL:   rapid.SampledFrom([]time.Duration{0, kv.KeepTTL, 3 * time.Millisecond, time.Hour}).Draw(t, "ttl"),
			Type:  rapid.SampledFrom([]kv.Type{kv.TypeString, kv.TypeHash}).Draw(t, "type"),
		}
	})
	rapid.Check(t, func(t *rapid.T) {
		var replicas []*Data
		for _, copied := range []int{0, rapid.SampledFrom([]int{-1, 10, 50}).Draw(t, "bytes that a batch copies")} {
			s := openWith(t, vfs.NewMem(), Config{maxCopiedBytes: copied})
			defer closeStore(t, s)
			d := leading(t, s, 1)
			run1(t, d, order(1, 1, true))
			buildAll(t, s)
			replicas = append(replicas, d)
		}
		for index := uint64(3); index < 60; {
			var entries []Entry
			for _, changes := range rapid.SliceOfN(rapid.SliceOfN(change, 1, 8), 1, 3).Draw(t, "entries") {
				entries = append(entries, Entry{Index: index, Term: 1, Time: index, Command: codec.AppendChange(nil, codec.Origin{}, 1, changes)})
				index++
			}
			var seen [2]string
			for i, d := range replicas {
				seen[i] = fmt.Sprint(d.Apply(entries), pairsOf(t, d, keys), dump(t, d.store))
				for _, e := range eventsAfter(t, d, Watch{Bucket: 1, After: entries[0].Index - 1}) {
					seen[i] += fmt.Sprint(e.Index, string(e.Key), e.Stamp(), e.End)
					if i > 0 && e.Found() && !e.Large && e.Version == pairsOf(t, d, []string{string(e.Key)})[0].Version {
						if want := pairsOf(t, d, []string{string(e.Key)})[0].Value; !bytes.Equal(e.Value, want) {
							t.Fatalf("an event of key %s has the value %x, want %x", e.Key, e.Value, want)
						}
					}
				}
			}
			if seen[0] != seen[1] {
				t.Fatalf("in steps:\n%s\nin one batch:\n%s", seen[1], seen[0])
			}
		}
	})
}

func TestReadersSeeAllStepsOrNone(t *testing.T) {
	s := openWith(t, vfs.NewMem(), Config{maxCopiedBytes: 200})
	defer closeStore(t, s)
	d := leading(t, s, 1)
	value := noise(100)
	keys := storeValues(t, d, "k", 20, value)
	var stop atomic.Bool
	var readers sync.WaitGroup
	readers.Go(func() {
		for !stop.Load() {
			pairs := pairsOf(t, d, keys)
			if slices.ContainsFunc(pairs, func(p Pair) bool { return p.Version != pairs[0].Version || !bytes.Equal(p.Value, value) }) {
				t.Errorf("a read found %v, want one version and the same values", pairs)
				return
			}
		}
	})
	readers.Go(func() {
		for !stop.Load() {
			if _, err := d.Hash(t.Context()); err != nil { // fails for a state in the middle of an entry
				t.Error(err)
				return
			}
		}
	})
	for range 300 {
		run1(t, d, changeAll(keys, newTTL))
	}
	stop.Store(true)
	readers.Wait()
}

func TestACrashBetweenStepsLosesNothing(t *testing.T) {
	testkit.SkipIfShort(t)
	t.Parallel()
	fs := vfs.NewCrashableMem()
	var crashes []*vfs.MemFS
	s := openWith(t, fs, Config{maxCopiedBytes: 2 * minCopyCredit, WorkBytes: 16 << 20, measure: func(string) (diskspace.Usage, error) {
		crashes = append(crashes, fs.CrashClone(vfs.CrashCloneCfg{}))
		return diskspace.Usage{Size: 1 << 30, Free: 5 << 20}, nil // so little that each step flushes the previous one
	}})
	defer closeStore(t, s)
	d := leading(t, s, 1)
	keys := storeValues(t, d, "k", 8, noise(minCopyCredit))
	run1(t, d, changeAll(keys, kv.Change{Do: kv.ChangeTTL}))
	version := d.Position().Index
	if err := s.Flush(); err != nil {
		t.Fatal(err)
	}
	crashes = nil
	entry := Entry{Index: version + 1, Term: 1, Command: changeAll(keys, kv.Change{Check: true, Version: version, Do: kv.ChangeTTL, TTL: time.Hour})}
	mustApply(t, d, entry)
	want, interrupted := hashOf(t, d), 0
	for _, crashed := range crashes {
		stopped := openWith(t, crashed, Config{ReadOnly: true})
		if _, err := dataOf(t, stopped, 1).Hash(t.Context()); err != nil && strings.Contains(err.Error(), "in the middle of entry") {
			interrupted++
		}
		recovered := openMem(t) // as by manykv recover
		install(t, recovered, 1, streamed(t, dataOf(t, stopped, 1)))
		closeStore(t, stopped)
		restarted := openOn(t, crashed)
		for name, s := range map[string]*Store{"restarted": restarted, "recovered": recovered} {
			mustApply(t, dataOf(t, s, 1), entry) // the log repeats it
			if got := hashOf(t, dataOf(t, s, 1)); got != want {
				t.Errorf("a %s store has the hash %+v, want %+v", name, got, want)
			}
		}
		closeStore(t, restarted)
	}
	if interrupted < 2 {
		t.Errorf("%d of %d crashes were in the middle of the entry, want 2 or more", interrupted, len(crashes))
	}
}

func TestNewTTLsNeedNoRoomForASecondCopy(t *testing.T) {
	testkit.Slow(t)
	testkit.SkipIfShort(t)
	for name, keysInAnEntry := range map[string]int{"one entry": 480, "many entries": 10} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { expireOnASmallDisk(t, keysInAnEntry) })
		})
	}
}

func expireOnASmallDisk(t *testing.T, keysInAnEntry int) {
	const dataBytes, freeBytes = 48 << 20, 20 << 20
	disk := newSmallDisk(t)
	s := disk.open(disk.use) // fails the test if the disk overflows
	defer closeStore(t, s)
	d := leading(t, s, 1)
	keys := storeValues(t, d, "k", 480, noise(dataBytes/480))
	for key := range slices.Chunk(keys[:5], 1) { // so that the store has measured the disk while it was nearly empty
		run1(t, d, changeAll(key, newTTL))
	}
	if err := errors.Join(s.Flush(), s.db.Compact(t.Context(), []byte{0}, []byte{0xff}, false)); err != nil {
		t.Fatal(err)
	}
	synctest.Wait() // until Pebble has removed the old tables
	disk.size.Store(dataBytes + freeBytes)
	backup, err := d.Scan() // keeps the old tables
	if err != nil {
		t.Fatal(err)
	}
	for some := range slices.Chunk(keys, keysInAnEntry) {
		run1(t, d, changeAll(some, newTTL))
	}
	if err := s.Flush(); err != nil {
		t.Fatal(err)
	}
	if _, err := backup.From("", func(uint64, []byte, Pair) bool { return false }); !errors.Is(err, os.ErrClosed) {
		t.Errorf("the backup continues with %v, want %v", err, os.ErrClosed)
	}
	for key := range slices.Chunk(keys, 1) {
		if p := pairsOf(t, d, key)[0]; p.End == 0 || len(p.Value) != dataBytes/480 {
			t.Fatalf("key %s has the expiry %d and %d bytes, want an expiry and %d", key, p.End, len(p.Value), dataBytes/480)
		}
	}
}

func TestNewTTLsThatFitDoNotWaitForCompactions(t *testing.T) {
	s := openWith(t, vfs.NewMem(), Config{WorkBytes: 16 << 20, measure: func(string) (diskspace.Usage, error) {
		return diskspace.Usage{Size: 256 << 20, Free: 6 << 20}, nil // exhausted
	}})
	defer closeStore(t, s)
	d := leading(t, s, 1)
	keys := storeValues(t, d, "k", 10, noise(100_000))
	backup, err := d.Scan()
	if err != nil {
		t.Fatal(err)
	}
	run1(t, d, changeAll(keys, newTTL))
	if _, err := backup.From("", func(uint64, []byte, Pair) bool { return true }); err != nil { // a compaction would end it
		t.Errorf("the backup ends with %v", err)
	}
}

func TestARecordWithMalformedHeadsIsRefused(t *testing.T) {
	at := string(layout.AppendPairKey(nil, 1, 1, 7, "k"))
	for name, c := range map[string]struct {
		heads map[string][]byte
		valid bool
	}{
		"a pair":           {map[string][]byte{at: make([]byte, layout.VersionBytes)}, true},
		"a short head":     {map[string][]byte{at: {1}}, false},
		"a long head":      {map[string][]byte{at: make([]byte, layout.VersionBytes+1)}, false},
		"a short key":      {map[string][]byte{at[:layout.PairBytes-1]: make([]byte, layout.VersionBytes)}, false},
		"a row of a shard": {map[string][]byte{string(layout.NumberedKey(sharding.Shard(1), layout.TagSession, 1)): make([]byte, layout.VersionBytes)}, false},
	} {
		want := layout.Record{Index: 2, Unfinished: layout.EncodeHeads(c.heads)}
		if got, err := layout.DecodeRecord(want.Append(nil)); (err == nil) != c.valid || c.valid && got != want {
			t.Errorf("%s: got %+v, %v, want it valid: %v", name, got, err, c.valid)
		}
	}
}
