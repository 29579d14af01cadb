package fsm

import (
	"bytes"
	"errors"
	"math"
	"math/big"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/manykv/manykv/fsm/internal/apply"
	"github.com/manykv/manykv/fsm/internal/layout"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/keyresult"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
)

func firstPositions(n int) (positions []int) {
	for i := range n {
		positions = append(positions, i)
	}
	return positions
}

// addMany increments one key n times.
func addMany(o codec.Origin, n int, delta int64) []byte {
	return codec.AppendIncrementMany(nil, o, 1, 0, slices.Repeat([]string{"n"}, n), slices.Repeat([]int64{delta}, n), firstPositions(n))
}

func drawUpdateMany(t *rapid.T, now expected, o codec.Origin, bucket uint64, pairs []kv.Pair, ttl time.Duration) []byte {
	var keys []string
	var deltas []int64
	var changes []kv.Change
	for _, p := range pairs {
		keys = append(keys, p.Key)
		deltas = append(deltas, rapid.SampledFrom([]int64{0, 1, -3, math.MaxInt64}).Draw(t, "delta"))
		versions := []uint64{now.at(pairName(bucket, p.Key)).version, 0, now.position.Index + 1}
		changes = append(changes, kv.Change{
			Key: p.Key, Value: p.Value, Do: kv.ChangeSet, Check: true, Version: rapid.SampledFrom(versions).Draw(t, "version"),
			TTL: rapid.SampledFrom([]time.Duration{ttl, kv.KeepTTL}).Draw(t, "ttl of a swap"),
		})
	}
	if rapid.Bool().Draw(t, "swaps") {
		return codec.AppendSwapMany(nil, o, bucket, changes, firstPositions(len(pairs)))
	}
	return codec.AppendIncrementMany(nil, o, bucket, ttl, keys, deltas, firstPositions(len(pairs)))
}

// updateMany is the model of a command with a result for each key.
func (e *expected) updateMany(index uint64) refResult {
	var list keyresult.List
	w, _ := codec.DecodeWrite(e.command)
	for key, value, ok := w.Next(); ok; key, value, ok = w.Next() {
		name := pairName(w.Bucket, string(key))
		old, r, status := e.at(name), refResult{class: kv.ErrConflict}, keyresult.Mismatch
		if w.Kind == codec.KindIncrementMany {
			r = e.increment(index, name, w.Delta)
			if old.version == 0 {
				e.pairs[name] = refPair{e.pairs[name].value, index, e.until(name, w.TTL)}
			}
			if n, ok := new(big.Int).SetString(old.value, 10); ok && n.IsInt64() && n.String() == old.value {
				status = keyresult.Overflow
			}
		} else if w.Version != index {
			r = e.swap(index, name, w.Version, string(value), w.TTL)
		}
		if r.class == nil {
			status = keyresult.Written
		}
		list.Add(w.Position, keyresult.Result{Status: status, Value: r.value})
	}
	return refResult{keys: string(list.Bytes)}
}

func TestKeyResultsSurviveSpillsSnapshotsAndSplits(t *testing.T) {
	d := leading(t, openMem(t), 1)
	commands := [][]byte{addMany(by(1, 1, 0), 3, 1), addMany(by(1, 1, 1), 2, 5)}
	first := d.Apply(nextEntries(d, commands...))
	run1(t, d, AppendSpill(nil))
	s := openMem(t)
	install(t, s, 1, streamed(t, d))
	testkit.Must(t, run1(t, dataOf(t, s, 1), codec.AppendSplit(nil, 2, 1, nil)).Err)
	for i, command := range commands {
		cancel, err := codec.Cancellation(command)
		testkit.Must(t, err)
		for _, again := range [][]byte{command, cancel} {
			if got := run1(t, dataOf(t, s, 2), again); len(got.KeyResults) == 0 || !bytes.Equal(got.KeyResults, first[i].KeyResults) {
				t.Errorf("command %d: got %+v, want %+v", i, got, first[i])
			}
		}
	}
}

func TestKeyResultsAreBounded(t *testing.T) {
	testkit.SkipIfShort(t)
	d := leading(t, openMem(t), 1)
	run1(t, d, addMany(codec.Origin{}, 1, math.MinInt64)) // negative sums are the largest
	var err error
	var seq uint64
	for err == nil && seq < 20 {
		seq++
		err = run1(t, d, addMany(by(1, seq, 0), 10_000, 1)).Err
	}
	if !errors.Is(err, kv.ErrTooLarge) || d.SessionBytes() > apply.MaxKeyResultBytes {
		t.Fatalf("got %v with a session of %d bytes, want a refusal", err, d.SessionBytes())
	}
	testkit.Must(t, run1(t, d, addMany(codec.Origin{Client: 1, Seq: seq + 1, Acked: seq}, 10_000, 1)).Err)
	for client := uint64(2); d.SessionBytes() <= apply.SpillAboveBytes; client++ {
		testkit.Must(t, run1(t, d, addMany(by(client, 1, 0), 10_000, 1)).Err)
	}
	if !d.SpillDue() {
		t.Errorf("no spill is due with sessions of %d bytes", d.SessionBytes())
	}
}

func TestAReplayedBatchLosesOnlyItsLostKeys(t *testing.T) {
	testkit.SkipIfShort(t)
	for _, kind := range []codec.Kind{codec.KindSwapMany, codec.KindIncrementMany} {
		t.Run(kind.String(), func(t *testing.T) {
			c := newLastCopy(t, 0)
			for client := range uint64(3) {
				command := updateAll(kind, by(10+client, 1, 0), slices.Concat(c.keys, c.keys[:50]))
				c.run(codec.AppendBundle(nil, [][]byte{command, command}))
			}
			// Salvage compares all pairs with the intact shard, and the missing ones with the reported losses.
			for try := 0; c.salvage(min(try, 1)) != "writes"; try++ {
				if try == 50 {
					t.Fatal("no try has lost a pair that a command reads")
				}
			}

			s, replay := openMem(t), &Replay{from: new(Salvage), removed: make([]byte, removedBits/8)}
			d := leading(t, s, 1)
			i, bit := removedBit(layout.PairKey(d.keyspace(), 1, []byte("lost")))
			replay.removed[i] |= bit
			run1(t, d, codec.AppendSetFor(nil, codec.Origin{}, 1, time.Millisecond, []kv.Pair{{Key: "a"}, {Key: "b"}}))
			runAt(t, d, 1000, nil) // an expired pair is known to be absent
			command := updateAll(kind, by(1, 1, 0), []string{"a", "lost", "b"})
			testkit.Must(t, replay.Apply(s, 1, nextEntries(d, command)[0]))
			if got := visiblePairs(t, d); len(got) != 2 || got["lost"] != "" || replay.LeftOut(layout.AllSlots) != 1 {
				t.Errorf("got %v with %d writes left out, want a and b, and 1", got, replay.LeftOut(layout.AllSlots))
			}
			if got := run1(t, d, command); !errors.Is(got.Err, kv.ErrUnknown) {
				t.Errorf("the repeated command returned %+v, want %v", got, kv.ErrUnknown)
			}
		})
	}
}
