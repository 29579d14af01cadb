package fsm

import (
	"errors"
	"fmt"
	"runtime"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/manykv/manykv/fsm/internal/apply"
	"github.com/manykv/manykv/fsm/internal/layout"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/testkit"
)

// churn sets new keys with a TTL every 50 ms, and sweeps. It calls each after every step.
func (s *sweptShard) churn(steps, keys int, ttl time.Duration, each func(step int)) {
	for step := range steps {
		s.must(s.set(1, ttl, keysNamed(fmt.Sprint(s.now, "-"), keys)...))
		s.now += 50
		s.sweep()
		each(step)
	}
}

// namedRows returns how many rows the sweeper's commands have named.
func (s *sweptShard) namedRows() (n int) {
	for _, e := range s.log {
		if codec.KindOf(e.Command) == codec.KindExpire {
			rows, err := apply.DecodeExpire(codec.NewDecoder(e.Command[len(codec.AppendHeader(nil, codec.KindExpire)):]))
			s.must(err)
			n += len(rows)
		}
	}
	return n
}

// inPebble returns how many sets and tombstones of pairs and expiries Pebble has received since its last flush.
func (s *sweptShard) inPebble() (rows int) {
	start := layout.Key(1, layout.TagExpiry, "")
	s.must(s.d.store.db.ScanInternal(s.t.(*testing.T).Context(), 0, start, layout.ShardPrefix(2),
		func(*pebble.InternalKey, pebble.LazyValue, pebble.IteratorLevel) error {
			rows++
			return nil
		}, nil, nil, nil, nil))
	return rows
}

func TestShortLivedPairsNeverReachPebble(t *testing.T) {
	testkit.SkipIfShort(t)
	const steps, keys = 400, 10
	s := newSweptShard(t, openMem(t))
	s.sweep()
	moves := s.d.store.buffers.moves.Load()
	s.churn(steps, keys, 4*time.Second, func(int) {
		s.must(s.run(codec.AppendDelete(nil, codec.Origin{}, 1, keysNamed("missing", 200))))
	})
	s.now += 5000
	s.sweep()
	if moved, named := s.d.store.buffers.moves.Load()-moves, s.namedRows(); moved > 0 || named != steps*keys {
		t.Errorf("the buffer was emptied %d times and %d rows were named, want never and %d", moved, named, steps*keys)
	}
	s.must(s.d.Drain())
	if pairs, rows := s.stored(); len(pairs)+rows+s.inPebble() > 0 {
		t.Errorf("%d pairs and %d expiry rows are left, and Pebble has %d rows or tombstones", len(pairs), rows, s.inPebble())
	}
	s.checkFollower()
}

func TestSweepsArePunctualWhereverTheRowsAre(t *testing.T) {
	testkit.SkipIfShort(t)
	const steps, keys = 300, 10
	for name, c := range map[string]struct {
		ttl         time.Duration
		moveEvery   int
		bufferBytes int64
	}{
		"rows move after they were copied": {4 * time.Second, 7, 0},
		"rows move rarely":                 {4 * time.Second, 130, 0},
		"the buffer is searched too often": {100 * time.Millisecond, steps, 0},
		"the copy would be too large":      {4 * time.Second, steps, 256 << 10},
	} {
		t.Run(name, func(t *testing.T) {
			store := openWith(t, vfs.NewMem(), Config{WriteBufferBytes: c.bufferBytes})
			defer closeStore(t, store)
			s := newSweptShard(t, store)
			alive := int(c.ttl.Milliseconds()) / 50
			s.churn(steps, keys, c.ttl, func(step int) {
				if step%c.moveEvery == c.moveEvery-1 {
					s.must(s.d.Drain())
				}
				if pairs, rows := s.stored(); len(pairs) != keys*min(step+1, alive) || rows != len(pairs) {
					t.Fatalf("step %d: got %d pairs and %d expiry rows, want %d of each", step, len(pairs), rows, keys*min(step+1, alive))
				}
				if b := &s.sweeper.buffered; b.bytes > store.bufferShare()/heldShare {
					t.Fatalf("step %d: the copy has %d bytes", step, b.bytes)
				}
			})
			if named, expired := s.namedRows(), (steps-alive)*keys; named > expired*11/10 {
				t.Errorf("%d rows were named for %d expired pairs", named, expired)
			}
			if moves := store.buffers.moves.Load(); c.ttl < time.Second && moves < steps/3/(maxCopies+1) {
				t.Errorf("the buffer was emptied only %d times", moves)
			}
			s.checkFollower()
		})
	}
}

// The pair and its expiry row are stored, and are then written and deleted in the buffer.
func TestARowThatWasRewrittenKeepsItsTombstone(t *testing.T) {
	s, keys := newSweptShard(t, openMem(t)), keysNamed("k", 20)
	s.must(s.set(1, 4*time.Second, keys...))
	s.must(s.d.Drain())
	s.must(s.set(1, 4*time.Second, keys...))
	s.now += 5000
	s.sweep()
	s.must(s.d.Drain())
	if pairs, rows := s.stored(); len(pairs)+rows > 0 {
		t.Errorf("%d pairs and %d expiry rows have come back", len(pairs), rows)
	}
}

// The cache is pruned between the publication of a drop and the move that precedes it.
func TestADeletionBeforeADropKeepsItsTombstone(t *testing.T) {
	s := newSweptShard(t, openMem(t))
	s.must(errors.Join(s.set(1, 0, "k"), s.d.Drain(), s.run(codec.AppendDelete(nil, codec.Origin{}, 1, []string{"k"}))))
	s.d.buffer.pebbleMu.Lock()
	dropped := make(chan error)
	go func() { dropped <- s.run(codec.AppendDrop(nil, 1)) }()
	for !s.d.state.IsDropped(1) {
		runtime.Gosched()
	}
	s.d.memory.Filters().Forget(s.d.state.IsDropped)
	err := s.d.drainLocked()
	cameBack := pebbleHas(t, s.d.store, s.d, "k")
	s.d.buffer.pebbleMu.Unlock()
	if err = errors.Join(err, <-dropped); err != nil || cameBack {
		t.Errorf("got error %v, and the state before the drop has the deleted pair: %t", err, cameBack)
	}
}
