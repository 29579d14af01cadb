package names

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/internal/bucketid"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
)

// catalogue has one name, whose origin is 7.
type catalogue struct {
	confirmed uint64   // the leader's handle; 0 without a quorum
	replicas  []uint64 // the answers of replicas; the last one repeats
}

func (c *catalogue) lookUp(ctx context.Context, op wire.BucketOp) (handle, origin uint64, err error) {
	switch {
	case op == wire.BucketFind:
		handle = c.replicas[0]
		if len(c.replicas) > 1 {
			c.replicas = c.replicas[1:]
		}
		return handle, 7, nil
	case c.confirmed == 0:
		<-ctx.Done()
		return 0, 0, kv.ErrUnavailable
	}
	return c.confirmed, 7, nil
}

// use makes a call that shards refuse for oldHandle, and returns the handle with which it has succeeded.
func use(r *Ref, level kv.Level, timeout time.Duration) (used uint64, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	err = r.Do(ctx, level, func(handle uint64) error {
		if handle == oldHandle {
			return kv.ErrNoSuchStore
		}
		used = handle
		return nil
	})
	return used, err
}

func TestStaleReadsRebindWithoutAQuorum(t *testing.T) {
	for name, test := range map[string]struct {
		catalogue
		timeout time.Duration
		want    uint64
		err     error
	}{
		"a quorum":           {catalogue{newHandle, []uint64{oldHandle}}, time.Minute, newHandle, nil},
		"no quorum":          {catalogue{0, []uint64{newHandle}}, time.Minute, newHandle, nil},
		"a short deadline":   {catalogue{0, []uint64{newHandle}}, quorumWait / 10, newHandle, nil},
		"one replica lags":   {catalogue{0, []uint64{oldHandle, newHandle}}, time.Minute, newHandle, nil},
		"every replica lags": {catalogue{0, []uint64{oldHandle}}, time.Minute, 0, errLagging},
	} {
		synctest.Test(t, func(t *testing.T) {
			got, err := use(newRef(oldHandle, test.lookUp), kv.Stale, test.timeout)
			if got != test.want || !errors.Is(err, test.err) {
				t.Errorf("%s: got %x, %v, want %x, %v", name, got, err, test.want, test.err)
			}
		})
	}
}

func TestAStaleReadDoesNotWaitForOtherLookups(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRef(oldHandle, (&catalogue{replicas: []uint64{newHandle}}).lookUp)
		var write sync.WaitGroup
		defer write.Wait()
		write.Go(func() {
			if got, err := use(r, kv.Linearizable, time.Minute); !errors.Is(err, kv.ErrUnavailable) {
				t.Errorf("a write got %x, %v, want %v", got, err, kv.ErrUnavailable)
			}
		})
		synctest.Wait()
		if got, err := use(r, kv.Stale, 3*quorumWait); got != newHandle || err != nil {
			t.Errorf("got %x, %v, want %x", got, err, newHandle)
		}
	})
}

func TestOnlyStaleReadsUseAnUnconfirmedHandle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		deleted, recreated := bucketid.Handle(5, 1), bucketid.Handle(6, 1) // a shard still accepts both
		all := &catalogue{replicas: []uint64{deleted}}
		ask := func(op wire.BucketOp) func(context.Context, string) (uint64, error) {
			return func(ctx context.Context, _ string) (uint64, error) {
				handle, _, err := all.lookUp(ctx, op)
				return handle, err
			}
		}
		c := Cache{Open: ask(wire.BucketOpen), Find: ask(wire.BucketFind), Timeout: time.Minute}
		expect := func(level kv.Level, want uint64, wantErr error) {
			t.Helper()
			if got, err := c.Handle(t.Context(), level, "b"); got != want || !errors.Is(err, wantErr) {
				t.Errorf("%v: got %x, %v, want %x, %v", level, got, err, want, wantErr)
			}
		}
		expect(kv.Stale, deleted, nil)
		if handle, ok := c.Known("b"); ok {
			t.Errorf("the unconfirmed handle %x is known", handle)
		}
		for _, level := range []kv.Level{kv.Linearizable, kv.Leader, kv.Lease} {
			expect(level, 0, kv.ErrUnavailable)
		}
		all.confirmed = recreated
		expect(kv.Linearizable, recreated, nil)
		expect(kv.Stale, recreated, nil)
	})
}

func TestContentsThatReturnToTheirNameAreFound(t *testing.T) {
	returned := bucketid.Handle(7, 3)
	for name, lookups := range map[string][]binding{
		"returned":                  {{handle: returned, origin: returned}},
		"replaced later":            {{handle: returned, origin: returned}, {handle: newHandle, origin: returned}, {handle: 9, origin: returned}},
		"replaced before a lookup":  {{handle: newHandle, origin: returned}},
		"returned by a replacement": {{handle: returned, origin: 9}},
	} {
		r := newRef(oldHandle, nil)
		for _, b := range lookups {
			r.lookUp = resolvesTo(b.handle, b.origin, nil)
			got, err := r.Follow(t.Context(), kv.Linearizable, r.Handle())
			testkit.Must(t, err)
			if got != b.handle {
				t.Errorf("%s: got %x, want %x", name, got, b.handle)
			}
		}
	}
}
