package fsm

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/sharding"
)

func TestOtherVersionsOfPebbleCauseNoPanic(t *testing.T) {
	if optionsOf(openMem(t).db) == nil {
		t.Error("the options of this version were not found")
	}
	for name, got := range map[string]*pebble.Options{
		"renamed":       optionsOf(&struct{ options *pebble.Options }{new(pebble.Options)}),
		"not a pointer": optionsOf(&struct{ opts pebble.Options }{pebble.Options{}}),
		"another type":  optionsOf(&struct{ opts *int }{new(int)}),
	} {
		if got != nil {
			t.Errorf("%s: found options, want none", name)
		}
	}
}

func TestStepsEndEvenIfCompactionsCannotBeSuspended(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var hasRoom atomic.Bool
		s := openWith(t, vfs.NewMem(), Config{WorkBytes: 16 << 20, UseDisk: func(int64) bool { return hasRoom.Load() }})
		defer closeStore(t, s)
		s.compactions.options.Store(nil)
		w := &shardWriter{t: t, d: leading(t, s, 1)}
		for range layersL0 {
			w.fill(1, "k", 4, 1<<10, 0)
			testkit.Must(t, s.Flush())
		}
		if err := s.CompactAll(t.Context()); !errors.Is(err, ErrNoRoom) {
			t.Errorf("got %v, want %v", err, ErrNoRoom)
		}
		hasRoom.Store(true)
		testkit.Must(t, s.CompactAll(t.Context()))
	})
}

func TestAStepCanBeCancelledAfterPebbleHasPickedIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := openWith(t, vfs.NewMem(), Config{UseDisk: func(int64) bool { return false }})
		defer closeStore(t, s)
		for _, d := range []*Data{leading(t, s, 1), leading(t, s, 2)} {
			w := &shardWriter{t: t, d: d}
			for range 2 {
				w.fill(1, "k", 4, 1<<10, 0)
				testkit.Must(t, s.Flush())
			}
		}
		first := make(chan error, 1)
		go func() { first <- s.compactStep(t.Context(), spaceRows(1).Start, spaceRows(1).End) }()
		synctest.Wait()                     // it waits for room
		s.compactions.suspended.Store(true) // so the next one is picked, but must wait
		ctx, cancel := context.WithTimeout(t.Context(), roomWait/4)
		defer cancel()
		if err := s.compactStep(ctx, spaceRows(2).Start, spaceRows(2).End); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("the second step got %v, want it to be cancelled", err)
		}
		s.compactions.suspended.Store(false)
		third := s.compactStep(t.Context(), spaceRows(2).Start, spaceRows(2).End)
		if err := <-first; !IsNoRoom(err) || !IsNoRoom(third) {
			t.Errorf("the other steps got %v and %v, want %v", err, third, ErrNoRoom)
		}
	})
}

func TestAShutdownDoesNotCancelAStepThatPebbleMayStillStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var blocked atomic.Bool
		unblock := make(chan struct{})
		s := openOn(t, errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
			if blocked.Load() && op.Kind == errorfs.OpCreate {
				<-unblock
			}
			return nil
		})))
		defer closeStore(t, s)
		for shard := range sharding.Shard(3) {
			w := &shardWriter{t: t, d: leading(t, s, shard+1)}
			for range 2 {
				w.fill(1, "k", 4, 1<<10, 0)
				testkit.Must(t, s.Flush())
			}
		}
		blocked.Store(true)
		steps := make(chan error, 2)
		for shard := range sharding.Shard(2) {
			go func() { steps <- s.compactStep(t.Context(), spaceRows(shard+1).Start, spaceRows(shard+1).End) }()
			synctest.Wait()
			s.compactions.suspended.Store(true) // so the second one is picked, but must wait
		}
		s.cancel(ErrClosed) // Close has begun, and waits for other calls
		for range 2 {
			if err := <-steps; !errors.Is(err, ErrClosed) {
				t.Errorf("got %v, want %v", err, ErrClosed)
			}
		}
		synctest.Wait()
		s.compactions.suspended.Store(false)
		time.AfterFunc(time.Second, func() { close(unblock) })
		// A third step, which has not noticed the shutdown yet, makes Pebble start the one that it has picked.
		testkit.Must(t, s.db.Compact(t.Context(), spaceRows(3).Start, spaceRows(3).End, false))
	})
}
