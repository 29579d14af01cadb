package fsm

import (
	"math/rand/v2"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
)

// cpuTime returns the CPU time of the process so far.
func cpuTime(b *testing.B) time.Duration {
	var usage syscall.Rusage
	testkit.Must(b, syscall.Getrusage(syscall.RUSAGE_SELF, &usage))
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

// writeShape describes the writes of a workload.
type writeShape struct {
	name       string
	key, value int // sizes in bytes
	ttl        time.Duration
	overwrites bool // keys repeat, and some are popular
	command    func(o codec.Origin, ttl time.Duration, pairs []kv.Pair) []byte
}

// writeShapes resemble the writes of the mixes 27, 48, 45, 22 and 32 in tools/bench.
var writeShapes = []writeShape{
	{"overwrite", 66, 8, 24 * time.Hour, true, setAll},
	{"create", 44, 70, 24 * time.Hour, false, setAll},
	{"set-if-absent", 10, 120, 24 * time.Hour, false, setAllIfAbsent},
	{"increment", 54, 0, 24 * time.Hour, true, incrementAll},
	{"short-lived", 41, 138, 4 * time.Second, false, setAll},
}

func setAll(o codec.Origin, ttl time.Duration, pairs []kv.Pair) []byte {
	return codec.AppendSetFor(nil, o, 1, ttl, pairs)
}

func setAllIfAbsent(o codec.Origin, ttl time.Duration, pairs []kv.Pair) []byte {
	var changes [benchBatch]kv.Change
	for i, p := range pairs {
		changes[i] = kv.Change{Key: p.Key, Check: true, Do: kv.ChangeSet, Value: p.Value, TTL: ttl}
	}
	return codec.AppendSwapMany(nil, o, 1, changes[:], firstPositions(benchBatch))
}

func incrementAll(o codec.Origin, ttl time.Duration, pairs []kv.Pair) []byte {
	var keys [benchBatch]string
	var deltas [benchBatch]int64
	for i, p := range pairs {
		keys[i], deltas[i] = p.Key, 1
	}
	return codec.AppendIncrementMany(nil, o, 1, ttl, keys[:], deltas[:], firstPositions(benchBatch))
}

// commands returns the first n commands of the workload.
func (w writeShape) commands(n int) [][]byte {
	const popularKeys, firstNumber = 500_000, 10_000_000
	noise := make([]byte, 1<<20)
	source := rand.NewChaCha8([32]byte{})
	source.Read(noise)
	random, padding := rand.New(source), strings.Repeat("k", w.key-len(strconv.Itoa(firstNumber)))
	commands, pairs := make([][]byte, n), make([]kv.Pair, benchBatch)
	for i := range commands {
		for j := range pairs {
			number := i*benchBatch + j
			if w.overwrites {
				number = random.IntN(1 + random.IntN(1+random.IntN(popularKeys)))
			}
			pairs[j] = kv.Pair{Key: padding + strconv.Itoa(firstNumber+number), Value: noise[random.IntN(len(noise)-w.value):][:w.value]}
		}
		commands[i] = w.command(nextCall(i), w.ttl, pairs)
	}
	return commands
}

// BenchmarkWritePath reports a leader's CPU time for each written key, including sweeps, flushes and compactions. A
// command arrives in each millisecond of the shard's time. Use -benchtime 15000x, which fills the write buffer several times.
func BenchmarkWritePath(b *testing.B) {
	for _, shape := range writeShapes {
		b.Run(shape.name, func(b *testing.B) {
			const sweepEvery = 50 // ms
			s, d := benchStore(b, 256<<20)
			commands, sweeper := shape.commands(b.N), d.NewSweeper()
			b.ReportAllocs()
			b.ResetTimer()
			before := cpuTime(b)
			for i, command := range commands {
				now := uint64(i + 1)
				testkit.Must(b, runAt(b, d, now, command).Err)
				for now%sweepEvery == 0 && sweeper.Due(now) {
					round, err := sweeper.Next(b.Context(), now, maxRoundBytes)
					testkit.Must(b, err)
					for _, expire := range round {
						testkit.Must(b, runAt(b, d, now, expire).Err)
					}
				}
			}
			testkit.Must(b, s.Flush())
			b.ReportMetric(float64(cpuTime(b)-before)/float64(b.N*benchBatch), "cpu-ns/key")
		})
	}
}
