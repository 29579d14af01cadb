package workload

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/kv"
)

// Sessions has callers write numbered values to keys of their own and read them back. Each must
// read its own writes, and never an older value after a newer one.
type Sessions struct {
	Access
	Callers int
	// Large makes values of up to a few MiB. They are split across log entries and make the nodes
	// truncate their journals. Without Large, callers often reconnect through other nodes.
	Large bool
	// Limits replaces the callers by one that works at the documented limits (limits.go). The bucket
	// must have hash tags.
	Limits bool

	written, read, bytes, keys, connections atomic.Int64
	last                                    []*ownKey // each caller's current key

	// The remaining fields are for Limits.
	changes, refused atomic.Int64 // atomic changes that were applied, and writes that found no space

	turn     sync.Mutex  // held during a step or a burst; guards the fields below
	batch    []*ownKey   // the keys of the last batch
	batches  int         // the number of batches so far
	slotKeys []*ownKey   // keys with the sizes slotSizes
	tag      string      // the hash tag of slotKeys
	retired  [][]*ownKey // earlier keys that a write in doubt may set
	days     int         // the last TTL; each write sets a longer one
}

const (
	smallestLarge, largestLarge = 64 << 10, 3 << 20
	// sessionPace and largePace are how often a caller writes or reads.
	sessionPace, largePace = 30 * time.Millisecond, 400 * time.Millisecond
	// largeTime is how long a call with a large value may take.
	largeTime = 10 * time.Second
	// numberBytes is the size of the number at the beginning of each value.
	numberBytes = 8
)

// ownKey is a key that one caller writes.
type ownKey struct {
	name  string
	large bool
	tried uint64 // the newest number that may have been written
	floor uint64 // the lowest number that may be read: acknowledged, or read before

	// The remaining fields are for Sessions.Limits.
	size                 int    // the size of the value
	triedDays, floorDays int    // like tried and floor, for the TTL; 0: none
	version              uint64 // the version that was read last
}

// String returns the name of the key, or the beginning of a long one.
func (k *ownKey) String() string { return k.name[:min(len(k.name), 2*idBytes)] }

// value returns the n-th value of a key: n, and for a large key or one with a size, random bytes seeded by its name and n.
func (k *ownKey) value(n uint64) []byte {
	number := binary.BigEndian.AppendUint64(nil, n)
	if !k.large && k.size == 0 {
		return number
	}
	var seed [32]byte
	copy(seed[:24], k.name)
	copy(seed[24:], number)
	random := rand.NewChaCha8(seed)
	v := make([]byte, cmp.Or(k.size, smallestLarge+int(random.Uint64()%(largestLarge-smallestLarge))))
	_, _ = random.Read(v[copy(v, number):]) // never fails
	return v
}

// is returns an error if a value that was read is wrong.
func (k *ownKey) is(value []byte, found bool) error {
	n := uint64(0)
	if found {
		if len(value) < numberBytes {
			return fmt.Errorf("key %v has value %q, which was never written", k, value)
		}
		n = binary.BigEndian.Uint64(value)
	}
	if n < k.floor || n > k.tried {
		return fmt.Errorf("%w: key %v has value %d, want %d (acknowledged, or read before) to %d (written)", errStale, k, n, k.floor, k.tried)
	}
	if found && !bytes.Equal(value, k.value(n)) {
		return fmt.Errorf("key %v has another value than the one that was written as number %d", k, n)
	}
	k.floor = n
	return nil
}

var errStale = errors.New("a session does not see what it read or wrote before")

// Run writes and reads until running ends.
func (s *Sessions) Run(ctx, running context.Context) error {
	if s.Limits {
		return s.runAtLimits(ctx, running)
	}
	s.last = make([]*ownKey, s.Callers)
	pace := sessionPace
	longest := longestCall
	writes := 3 // one call out of this many is a write
	if s.Large {
		pace = largePace
		longest = largeTime
		writes = 2
	}
	return s.each(ctx, s.Callers, func(ctx context.Context, c *caller, id int) error {
		return c.repeat(ctx, running, pace, func() error {
			if s.last[id] == nil { // at the start, and after a write of unknown outcome, which may be applied late
				s.last[id] = &ownKey{name: fmt.Sprintf("own-%d-%d", id, s.keys.Add(1)), large: s.Large}
			}
			again := c.client == nil || !s.Large && c.rand.IntN(4) == 0
			if again {
				s.connections.Add(1)
			}
			return c.callWithin(ctx, longest, again, func(ctx context.Context, b *client.Bucket) error {
				if c.rand.IntN(writes) == 0 {
					return s.set(ctx, b, id)
				}
				return s.check(ctx, b, id)
			})
		})
	})
}

func (s *Sessions) set(ctx context.Context, b *client.Bucket, id int) error {
	key := s.last[id]
	key.tried++
	value := key.value(key.tried)
	if err := b.Set(ctx, key.name, value); err != nil {
		if writeOutcomes(err, 1)[0] != kv.OutcomeNotApplied {
			s.last[id] = nil
		}
		return err
	}
	key.floor = key.tried
	s.written.Add(1)
	s.bytes.Add(int64(len(value)))
	return nil
}

// check reads a caller's key.
func (s *Sessions) check(ctx context.Context, b *client.Bucket, id int) error {
	value, found, err := b.Get(ctx, s.last[id].name)
	if err != nil {
		return err
	}
	s.read.Add(1)
	return s.last[id].is(value, found)
}

// Judge reads the last keys.
func (s *Sessions) Judge(ctx context.Context, route Route) error {
	if s.Limits {
		return s.judgeAtLimits(ctx, route.Bucket)
	}
	for id, key := range s.last {
		if key == nil {
			continue
		}
		if err := s.check(ctx, route.Bucket, id); err != nil {
			return err
		}
	}
	return nil
}

// Done returns the number of values written and read.
func (s *Sessions) Done() int { return int(s.written.Load() + s.read.Load()) }

func (s *Sessions) String() string {
	if s.Limits {
		return fmt.Sprintf("%s: %d values written (%d MiB), %d keys read back, %d atomic changes applied, %d writes refused for lack of space",
			s.Bucket, s.written.Load(), s.bytes.Load()>>20, s.read.Load(), s.changes.Load(), s.refused.Load())
	}
	return fmt.Sprintf("%s: %d values written (%d MiB) to %d keys, %d read back, %d connections",
		s.Bucket, s.written.Load(), s.bytes.Load()>>20, s.keys.Load(), s.read.Load(), s.connections.Load())
}
