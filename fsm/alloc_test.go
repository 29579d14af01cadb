//go:build !race

package fsm

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/manykv/manykv/kv"
)

// TestGetAllocations checks that the number of Get's allocations does not depend on the number of
// keys. Pebble built for the race detector checks itself, which allocates.
func TestGetAllocations(t *testing.T) {
	const keys = 100
	for name, c := range map[string]struct {
		cache, buffer int64
		maxAllocs     float64
	}{ // measured: 1, 0 and 0
		"from rows": {cache: 1, buffer: 1, maxAllocs: 4},
		"cached":    {cache: 1 << 20, buffer: 1, maxAllocs: 0},
		"buffered":  {cache: 1, buffer: 1 << 20, maxAllocs: 4},
	} {
		t.Run(name, func(t *testing.T) {
			s := openCached(t, c.cache, c.buffer)
			d := leading(t, s, 1)
			var kvs, names []string
			for i := range keys {
				names = append(names, fmt.Sprintf("key-%d", i))
				kvs = append(kvs, names[i], strings.Repeat("v", 256))
			}
			mustApply(t, d, set(2, 1, kvs...))
			visit := func(i int, p Pair) error {
				if !p.Found() {
					return fmt.Errorf("key %d is missing", i)
				}
				return nil
			}
			for _, where := range []string{"memtable", "table"} {
				n := testing.AllocsPerRun(2000, func() { // so many that those of a compaction in the background don't count
					if err := d.Get(1, names, visit); err != nil {
						t.Error(err)
					}
				})
				t.Logf("%s: %v allocations for %d keys", where, n, keys)
				if n > c.maxAllocs {
					t.Errorf("%s: %v allocations for %d keys, want at most %v", where, n, keys, c.maxAllocs)
				}
				if err := s.Flush(); err != nil {
					t.Fatalf("flush: %v", err)
				}
			}
		})
	}
}

// TestApplyAllocations holds the allocations of an entry with 100 keys, whose pairs are in memory.
func TestApplyAllocations(t *testing.T) {
	const keys, runs = 100, 200
	pairs := make([]kv.Pair, keys)
	for i := range pairs {
		pairs[i] = kv.Pair{Key: fmt.Sprintf("key-%d", i), Value: make([]byte, 256)}
	}
	for name, maxAllocs := range map[string]float64{"set": 5, "set-for": 5, "increment-many": 10, "bundle": 606} {
		t.Run(name, func(t *testing.T) {
			d := leading(t, openMem(t), 1)
			entries := make([]Entry, runs+1)
			for i := range entries {
				entries[i] = Entry{Index: uint64(i + 2), Term: 1, Command: writeCommands[name](nextCall(i), pairs)}
			}
			n := testing.AllocsPerRun(runs, func() {
				mustApply(t, d, entries[:1]...)
				entries = entries[1:]
			})
			if n > maxAllocs {
				t.Errorf("%v allocations for %d keys, want at most %v", n, keys, maxAllocs)
			}
		})
	}
}

// TestExpireAllocations holds the allocations of a command that removes 100 expired pairs.
func TestExpireAllocations(t *testing.T) {
	const keys, runs, lasting, maxAllocs = 100, 50, 20_000, 9
	s := newSweptShard(t, openMem(t))
	s.must(s.set(2, 0, keysNamed("lasting", lasting)...)) // or the index of the cache would allocate as it shrinks
	var commands [][]byte
	for i := range runs + 1 {
		s.must(s.set(1, time.Second, keysNamed(fmt.Sprint(i, "-"), keys)...))
		s.now += 2000
		commands = append(commands, s.round()...)
	}
	n := testing.AllocsPerRun(runs, func() {
		s.must(s.run(commands[0]))
		commands = commands[1:]
	})
	if pairs, _ := s.stored(); n > maxAllocs || len(pairs) != lasting {
		t.Errorf("%v allocations for %d keys have left %d pairs, want at most %d and %d", n, keys, len(pairs), maxAllocs, lasting)
	}
}
