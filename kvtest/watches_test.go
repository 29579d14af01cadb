package kvtest_test

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/kvtest"
)

// At a client's limit, its watches and calls work, and only one more watch gets an error.
func TestManyWatches(t *testing.T) {
	const maxWatches = 1024
	c := kvtest.Start(t)
	var ready, all sync.WaitGroup
	defer all.Wait()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	testkit.Must(t, c.CreateBucket(ctx, "config"))
	b, err := c.Bucket(ctx, "config")
	testkit.Must(t, err)
	awaitSet := func(onReady func()) error {
		for e, err := range b.Watch(ctx, client.WatchOptions{Present: true}) {
			if err != nil || e.Kind == kv.EventSet {
				return err
			}
			if e.Kind == kv.EventReady {
				onReady()
			}
		}
		return errors.New("the watch has ended")
	}
	ready.Add(maxWatches)
	for range maxWatches {
		all.Go(func() {
			done := sync.OnceFunc(ready.Done)
			defer done()
			if err := awaitSet(done); err != nil && !t.Failed() {
				t.Error(err)
			}
		})
	}
	ready.Wait()
	if err := awaitSet(cancel); !errors.Is(err, kv.ErrBusy) {
		t.Fatalf("one more watch: %v, want busy", err)
	}
	testkit.Must(t, b.Set(ctx, "k", nil))
	all.Wait()
	testkit.Must(t, awaitSet(cancel))
}
