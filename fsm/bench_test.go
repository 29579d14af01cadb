package fsm

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

const (
	benchKeys   = 100_000
	benchBatch  = 100
	benchValue  = 256
	benchRounds = 64 // distinct batches, so that nothing rests in a processor's cache
)

func benchKey(i int) string { return fmt.Sprintf("user:%08d", i) }

// benchCommands returns set commands of benchBatch keys each, together all
// benchKeys of them, and batches of random keys among those.
func benchCommands() (commands [][]byte, batches [][]string) {
	random := rand.New(rand.NewPCG(1, 2))
	for i := 0; i < benchKeys; i += benchBatch {
		pairs := make([]kv.Pair, benchBatch)
		for j := range pairs {
			value := make([]byte, benchValue) // that cannot be compressed
			for k := range value {
				value[k] = byte(random.Uint32())
			}
			pairs[j] = kv.Pair{Key: benchKey(i + j), Value: value}
		}
		commands = append(commands, codec.AppendSet(nil, codec.Origin{}, 1, pairs))
	}
	for range benchRounds {
		keys := make([]string, benchBatch)
		for j := range keys {
			keys[j] = benchKey(random.IntN(benchKeys))
		}
		batches = append(batches, keys)
	}
	return commands, batches
}

func benchStore(b *testing.B, cache int64) (*Store, *Data) {
	s, err := Open(Config{Dir: b.TempDir(), ValueCacheBytes: cache})
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() { closeStore(b, s) })
	d := dataOf(b, s, 1)
	mustApply(b, d, Entry{Index: 1, Term: 1, Command: codec.AppendLead(nil, 0, sharding.Slots-1)})
	return s, d
}

// writeCommands has a function for each common kind of write. It returns a command for some pairs.
var writeCommands = map[string]func(o codec.Origin, pairs []kv.Pair) []byte{
	"set":     func(o codec.Origin, pairs []kv.Pair) []byte { return codec.AppendSet(nil, o, 1, pairs) },
	"set-for": func(o codec.Origin, pairs []kv.Pair) []byte { return codec.AppendSetFor(nil, o, 1, time.Hour, pairs) },
	"increment-many": func(o codec.Origin, pairs []kv.Pair) []byte {
		keys := make([]string, len(pairs))
		for i := range pairs {
			keys[i] = pairs[i].Key
		}
		return codec.AppendIncrementMany(nil, o, 1, 0, keys, make([]int64, len(keys)), firstPositions(len(keys)))
	},
	"bundle": func(o codec.Origin, pairs []kv.Pair) []byte {
		commands := make([][]byte, len(pairs))
		for i := range pairs {
			o.Client = uint64(i + 1)
			commands[i] = codec.AppendIncrement(nil, o, 1, pairs[i].Key, 1)
		}
		return codec.AppendBundle(nil, commands)
	},
}

// nextCall returns the origin of a client's n-th call, which acknowledges all earlier ones.
func nextCall(n int) codec.Origin {
	return codec.Origin{Client: 1, Seq: uint64(n + 1), Acked: uint64(n)}
}

// BenchmarkApply includes the encoding of each command, because a session applies a call only once.
func BenchmarkApply(b *testing.B) {
	value := make([]byte, benchValue)
	rand.NewChaCha8([32]byte{}).Read(value)
	pairs := make([]kv.Pair, benchKeys)
	for i := range pairs {
		pairs[i] = kv.Pair{Key: benchKey(i), Value: value}
	}
	for _, name := range slices.Sorted(maps.Keys(writeCommands)) {
		b.Run(name, func(b *testing.B) {
			_, d := benchStore(b, 0)
			entries := make([]Entry, 1)
			b.ReportAllocs()
			for i := 0; b.Loop(); i++ {
				command := writeCommands[name](nextCall(i), pairs[i*benchBatch%benchKeys:][:benchBatch])
				entries[0] = Entry{Index: uint64(i + 2), Term: 1, Command: command}
				if err := d.Apply(entries)[0].Err; err != nil {
					b.Fatal(err)
				}
			}
			b.ReportMetric(float64(b.N)*benchBatch/b.Elapsed().Seconds(), "keys/s")
		})
	}
}

func BenchmarkGet(b *testing.B) {
	commands, batches := benchCommands()
	for where, cache := range map[string]int64{"memory": 1, "tables": 1, "cached": 128 << 20} {
		b.Run(where, func(b *testing.B) {
			s, d := benchStore(b, cache)
			for i, command := range commands {
				mustApply(b, d, Entry{Index: uint64(i + 2), Term: 1, Command: command})
			}
			if where == "tables" {
				if err := s.Flush(); err != nil {
					b.Fatal(err)
				}
			}
			bytes := 0
			visit := func(_ int, p Pair) error {
				bytes += len(p.Value)
				return nil
			}
			b.ReportAllocs()
			for i := 0; b.Loop(); i++ {
				if err := d.Get(1, batches[i%benchRounds], visit); err != nil {
					b.Fatal(err)
				}
			}
			if bytes != b.N*benchBatch*benchValue {
				b.Fatalf("read %d bytes, want %d", bytes, b.N*benchBatch*benchValue)
			}
			b.ReportMetric(float64(b.N)*benchBatch/b.Elapsed().Seconds(), "keys/s")
		})
	}
}

// BenchmarkSweep removes a million pairs that expire evenly within an hour, in steps of 50 ms. After a
// split, the shards of the keyspace pass each other's expiries.
func BenchmarkSweep(b *testing.B) {
	const (
		keys = 1_000_000
		step = 100
		tick = 50
	)
	for _, shards := range []int{1, 4} {
		b.Run(fmt.Sprintf("shards=%d", shards), func(b *testing.B) {
			s, d := benchStore(b, 0)
			for i := 0; i < keys; i += step {
				pairs := make([]kv.Pair, step)
				for j := range pairs {
					pairs[j].Key = benchKey(i + j)
				}
				ttl := time.Hour + time.Hour/keys*time.Duration(i)
				run1(b, d, codec.AppendSetFor(nil, codec.Origin{}, 1, ttl, pairs))
			}
			all := []*Data{d}
			for i := shards; i > 1; i-- {
				all = append(all, split(b, d, sharding.Shard(i), uint16(sharding.Slots/shards*(i-1))))
			}
			if err := s.Flush(); err != nil {
				b.Fatal(err)
			}
			now, longest := d.Due(), time.Duration(0)
			for b.Loop() {
				now += tick
				for _, d := range all {
					for d.Due() <= now {
						began := time.Now()
						runAt(b, d, now, codec.AppendSweep(nil, 1000))
						longest = max(longest, time.Since(began))
					}
				}
			}
			b.ReportMetric(float64(longest.Microseconds()), "longest-µs")
		})
	}
}
