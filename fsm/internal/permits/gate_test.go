package permits

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/manykv/manykv/kv"
)

const (
	readTime = 10 * time.Millisecond
	patience = 2 * time.Second
)

// arrive sends reads to a gate with one permit, and returns how long each has waited if it got through in time, or else -1.
func arrive(t *testing.T, g *gate, reads int, every time.Duration) []time.Duration {
	waits := make([]time.Duration, reads)
	var all sync.WaitGroup
	for i := range waits {
		all.Go(func() {
			ctx, cancel := context.WithTimeout(t.Context(), patience)
			defer cancel()
			began := time.Now()
			waits[i] = -1
			if err := g.acquire(ctx, 1); err != nil {
				if !errors.Is(err, kv.ErrBusy) || ctx.Err() != nil {
					t.Errorf("read %d has failed with %v after %v, want ErrBusy in time", i, err, time.Since(began))
				}
				return
			}
			defer g.release(1)
			waited := time.Since(began)
			time.Sleep(readTime)
			if ctx.Err() == nil {
				waits[i] = waited
			}
		})
		time.Sleep(every)
	}
	all.Wait()
	return waits
}

func TestABurstIsServedInOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		if waits := arrive(t, &gate{limit: reader(1)}, 90, time.Microsecond); waits[0] != 0 || !slices.IsSorted(waits) {
			t.Errorf("got the waits %v, want rising ones", waits)
		}
	})
}

func TestAnOverloadedGateServesTheNewest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := &gate{limit: reader(1)}
		waits := arrive(t, g, 3000, readTime/3)[1000:]
		quick := len(slices.DeleteFunc(slices.Clone(waits), func(wait time.Duration) bool { return wait < 0 || wait > readTime }))
		if want := len(waits) / 3 * 95 / 100; quick < want {
			t.Errorf("%d of %d reads got through quickly, want at least %d", quick, len(waits), want)
		}
		time.Sleep(overloadLasts)
		if waits := arrive(t, g, 90, time.Microsecond); waits[0] != 0 || !slices.IsSorted(waits) {
			t.Errorf("after the overload, got the waits %v, want rising ones", waits)
		}
	})
}

func TestAnOverloadDoesNotStopTheStoresOwnReads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := &gate{limit: reader(1)}
		time.AfterFunc(2*time.Second, func() {
			began := time.Now()
			if err := g.acquire(t.Context(), 1); err != nil || time.Since(began) > readTime {
				t.Errorf("got %v after %v", err, time.Since(began))
			}
			g.release(1)
		})
		arrive(t, g, 3000, readTime/3)
	})
}

func TestANarrowGateAdmitsSmallReadsBesideALargeOne(t *testing.T) {
	g := &gate{limit: share{permits: 64, readers: 64}}
	g.limitReaders(2)
	if !g.tryAcquire(reader(48)) || !g.tryAcquire(reader(1)) || !g.tryAcquire(share{permits: 1}) {
		t.Fatal("two readers have not got their permits")
	}
	if g.tryAcquire(reader(1)) {
		t.Fatal("a third reader was admitted")
	}
	g.release(48)
	if !g.tryAcquire(reader(1)) {
		t.Error("no reader has taken the place of the large one")
	}
}

func TestACallerThatLeavesBlocksNobody(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := &gate{limit: share{permits: 2, readers: 2}, used: reader(1)}
		ctx, leave := context.WithCancel(t.Context())
		large, small := make(chan error), make(chan error)
		go func() { large <- g.acquire(ctx, 2) }()
		synctest.Wait()
		go func() { small <- g.acquire(t.Context(), 1) }()
		synctest.Wait()
		leave()
		if first, second := <-large, <-small; !errors.Is(first, context.Canceled) || second != nil || g.used.permits != 2 {
			t.Errorf("got %v and %v, and %d permits are used", first, second, g.used.permits)
		}
	})
}

func TestOnlyALastingQueueSaturatesTheDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := &Limiter{permits: &gate{limit: reader(1)}}
		for _, c := range []struct {
			reads int
			every time.Duration
			want  bool
		}{{50, time.Microsecond, false}, {1200, readTime / 2, true}, {300, 2 * readTime, false}} {
			arrive(t, l.permits, c.reads, c.every)
			if got := l.Saturated(); got != c.want {
				t.Errorf("after %d reads, one every %v: got %v, want %v", c.reads, c.every, got, c.want)
			}
		}
	})
}
