package wasi

import (
	"sync/atomic"
	"time"
)

// Stats counts calls of guests. The zero value is ready for use, and safe for concurrent
// use.
type Stats struct {
	counts [32]counter // by index in functions
}

type counter struct{ calls, keys, nanos atomic.Uint64 }

// Count holds the statistics of a function.
type Count struct {
	Function string // "batch.get-many"
	Version  string // "0.2.0-draft"; "" for functions in all versions
	Calls    uint64
	Keys     uint64        // keys passed in calls, or returned by listings
	Time     time.Duration // in the host and the store, without allocations by the guest
}

func (s *Stats) add(i int, keys uint64, took time.Duration) {
	n := &s.counts[i]
	n.calls.Add(1)
	n.keys.Add(keys)
	n.nanos.Add(uint64(took))
}

// Counts returns statistics of the functions called, in the order of their interfaces.
func (s *Stats) Counts() []Count {
	var all []Count
	for i := range functions {
		f, n := &functions[i], &s.counts[i]
		if n.calls.Load() == 0 {
			continue
		}
		c := Count{Function: f.label(), Calls: n.calls.Load(), Keys: n.keys.Load(), Time: time.Duration(n.nanos.Load())}
		if len(f.only) == 1 {
			c.Version = f.only[0].String()
		}
		all = append(all, c)
	}
	return all
}
