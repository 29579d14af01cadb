package memory

import (
	"context"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// openAccount returns the memory limit that the account sets.
func openAccount(t *testing.T, total int64) *atomic.Int64 {
	limit := new(atomic.Int64)
	OpenAccount(total, limit.Swap)
	t.Cleanup(func() { account.Store(nil) })
	return limit
}

// greedy fills every loan at once, and is slow to return it.
type greedy struct {
	atomic.Int64
	offHeap atomic.Int64
}

func (g *greedy) Borrowed() int64 { return g.Load() }

func (g *greedy) OffHeap() int64 { return g.offHeap.Load() }

func (g *greedy) SetLoan(bytes, _ int64) {
	if bytes < g.Load() {
		time.Sleep(200 * time.Millisecond)
	}
	g.Store(bytes)
}

func TestALoanReturnsBeforeALargeReservationIsGranted(t *testing.T) {
	for name, take := range map[string]func(*Budget, int64) bool{
		"Take": (*Budget).Take, "TakeOrExceed": (*Budget).TakeOrExceed, "TakeInTurn": (*Budget).TakeInTurn,
		"Grow": func(b *Budget, bytes int64) bool { return b.Grow(0, bytes) },
		"Wait": func(b *Budget, bytes int64) bool { return b.Wait(context.Background(), bytes) },
	} {
		synctest.Test(t, func(t *testing.T) {
			limit := openAccount(t, 800*mib)
			account.Load().readHeap = func() heapUse { return heapUse{live: 128 * mib, mapped: 200 * mib} }
			cache := new(greedy)
			go Lend(t.Context(), cache)
			want := func(when string, loan int64) {
				if cache.Load() != loan*mib || limit.Load() != (800-loan)*mib {
					t.Errorf("%s, %s: the loan has %d MiB and the heap %d, want a loan of %d", name, when, cache.Load()/mib, limit.Load()/mib, loan)
				}
			}
			(&Budget{MaxBytes: 100 * mib, Temporary: true}).Take(100 * mib)
			time.Sleep(time.Second)
			want("idle", 608)
			b := &Budget{MaxBytes: 100 * mib}
			began := time.Now()
			if !take(b, 100*mib) {
				t.Errorf("%s was refused", name)
			}
			if name != "Wait" {
				AwaitRecall(SmallBytes)
				if time.Since(began) > 0 {
					t.Errorf("%s or a small request has waited, but its caller may hold the borrower's locks", name)
				}
				AwaitRecall(100 * mib)
			}
			want("reserved", 208)
			b.Give(100 * mib)
			time.Sleep(peakLasts / 2)
			want("between two bursts", 208)
			time.Sleep(2 * peakLasts)
			want("idle again", 608)
		})
	}
}

func TestMemoryOutsideTheHeapKeepsItsPeakForAWhile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		limit := openAccount(t, 800*mib)
		account.Load().readHeap = func() heapUse { return heapUse{live: 700 * mib} }
		store := new(greedy)
		go Lend(t.Context(), store)
		for _, step := range []struct {
			offHeap int64
			lasts   time.Duration
			want    int64
		}{{256, time.Second, 544}, {64, peakLasts / 2, 544}, {64, 2 * peakLasts, 736}} {
			store.offHeap.Store(step.offHeap * mib)
			time.Sleep(step.lasts)
			if got := limit.Load() / mib; got != step.want {
				t.Errorf("after %+v, the heap's limit is %d MiB", step, got)
			}
		}
	})
}

func TestMappedMemoryShrinksTheLoan(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		limit := openAccount(t, 800*mib)
		account.Load().readHeap = func() heapUse { return heapUse{live: 128 * mib, mapped: 200 * mib} }
		cache := new(greedy)
		go Lend(t.Context(), cache)
		for _, step := range []struct{ add, loan int64 }{{0, 608}, {32, 576}, {-32, 608}} {
			AddOffHeap(step.add * mib)
			time.Sleep(3 * peakLasts)
			if cache.Load() != step.loan*mib || limit.Load() != 192*mib {
				t.Errorf("after %+v, the loan has %d MiB and the heap %d", step, cache.Load()/mib, limit.Load()/mib)
			}
		}
	})
}

func TestNothingIsLentThatTheHeapNeedsOrHolds(t *testing.T) {
	const total = 800 * mib
	random := rand.New(rand.NewPCG(1, 2))
	policy, now := loanPolicy{total: total}, time.Now()
	for range 10_000 {
		now = now.Add(time.Duration(random.Int64N(int64(2 * peakLasts))))
		heap := heapUse{live: random.Int64N(total / 2), overhead: random.Int64N(50 * mib), mapped: random.Int64N(total)}
		reserved, offHeap := random.Int64N(100*mib), random.Int64N(10)*loanUnit
		left := total - offHeap
		d := policy.review(now, heap, offHeap, reserved, random.Int64N(total)-100*mib)
		if d.loan < 0 || d.loan+d.heapLimit > left || d.loan > 0 && d.loan+heap.mapped > left+loanUnit ||
			d.heapLimit < min(heap.need(reserved), left) || d.covered < reserved {
			t.Fatalf("with %+v and %d bytes reserved, got %+v", heap, reserved, d)
		}
	}
}

func TestAnIdleHeapIsCollectedForAFullBorrower(t *testing.T) {
	for borrowed, want := range map[int64]int{0: idleCollections, -50 * mib: 0} {
		policy, now, got := loanPolicy{total: 800 * mib}, time.Now(), 0
		for range 100 {
			now = now.Add(time.Second)
			if policy.review(now, heapUse{live: 700 * mib, mapped: 800 * mib, cycles: 7}, 0, 0, borrowed).collect {
				got++
			}
		}
		if got != want {
			t.Errorf("with %d bytes borrowed, got %d collections, want %d", borrowed, got, want)
		}
	}
}
