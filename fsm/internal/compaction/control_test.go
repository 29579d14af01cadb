package compaction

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

	"github.com/manykv/manykv/fsm/internal/pebblefs"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/sharding"
)

func TestOtherVersionsOfPebbleCauseNoPanic(t *testing.T) {
	if optionsOf(open(t, vfs.NewMem()).db) == nil {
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
		c := open(t, withRoomIf(hasRoom.Load))
		c.options.Store(nil)
		c.addLayers(t, 1, 6)
		if err := c.freeAll(t.Context()); !errors.Is(err, pebblefs.ErrNoRoom) {
			t.Errorf("got %v, want %v", err, pebblefs.ErrNoRoom)
		}
		hasRoom.Store(true)
		testkit.Must(t, c.freeAll(t.Context()))
	})
}

func TestAStepCanBeCancelledAfterPebbleHasPickedIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := open(t, withRoomIf(func() bool { return false }))
		c.addLayers(t, 1, 2)
		c.addLayers(t, 2, 2)
		first := make(chan error, 1)
		go func() { first <- c.step(t.Context(), keyspaceRows(1).Start, keyspaceRows(1).End) }()
		synctest.Wait()         // it waits for room
		c.suspended.Store(true) // so the next one is picked, but must wait
		ctx, cancel := context.WithTimeout(t.Context(), roomWait/4)
		defer cancel()
		if err := c.step(ctx, keyspaceRows(2).Start, keyspaceRows(2).End); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("the second step got %v, want it to be cancelled", err)
		}
		c.suspended.Store(false)
		third := c.step(t.Context(), keyspaceRows(2).Start, keyspaceRows(2).End)
		if err := <-first; !pebblefs.IsNoRoom(err) || !pebblefs.IsNoRoom(third) {
			t.Errorf("the other steps got %v and %v, want %v", err, third, pebblefs.ErrNoRoom)
		}
	})
}

func TestAShutdownDoesNotCancelAStepThatPebbleMayStillStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var blocked atomic.Bool
		unblock := make(chan struct{})
		c := open(t, errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
			if blocked.Load() && op.Kind == errorfs.OpCreate {
				<-unblock
			}
			return nil
		})))
		for shard := range sharding.Shard(3) {
			c.addLayers(t, shard+1, 2)
		}
		blocked.Store(true)
		steps := make(chan error, 2)
		for shard := range sharding.Shard(2) {
			go func() { steps <- c.step(t.Context(), keyspaceRows(shard+1).Start, keyspaceRows(shard+1).End) }()
			synctest.Wait()
			c.suspended.Store(true) // so the second one is picked, but must wait
		}
		c.cancel(errClosed) // Close has begun, and waits for other calls
		for range 2 {
			if err := <-steps; !errors.Is(err, errClosed) {
				t.Errorf("got %v, want %v", err, errClosed)
			}
		}
		synctest.Wait()
		c.suspended.Store(false)
		time.AfterFunc(time.Second, func() { close(unblock) })
		// A third step, which has not noticed the shutdown yet, makes Pebble start the one that it has picked.
		testkit.Must(t, c.db.Compact(t.Context(), keyspaceRows(3).Start, keyspaceRows(3).End, false))
	})
}
