package guard

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/manykv/manykv/internal/memory"
	"github.com/manykv/manykv/kv"
)

const mib = 1 << 20

func discardNothing() {}

// Clients that read more than fits at the same time all get it, in the order in which they asked, and no more than the
// budget is ever in use.
func TestReadsWaitForMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := &memory.Budget{MaxBytes: 10 * mib}
		var mu sync.Mutex
		now, served := 0, 0
		use := func(bytes int) {
			mu.Lock()
			defer mu.Unlock()
			now += bytes
			if now > 10*mib {
				t.Errorf("%d MiB are in use, want at most 10", now/mib)
			}
		}
		for range 100 {
			answers := make([]int, 1+rand.IntN(3))
			go func() {
				r := &memory.Reservation{Budget: b}
				defer r.Close()
				size := 0
				err := Read(t.Context(), r, func() (int, error) {
					size = 0
					for range answers {
						time.Sleep(time.Millisecond)
						if !r.Take(3 * mib) {
							return 0, kv.ErrBusy
						}
						size += 3 * mib
					}
					return size, nil
				}, discardNothing)
				if err != nil {
					t.Errorf("%d answers: %v", len(answers), err)
					return
				}
				use(size)
				time.Sleep(10 * time.Millisecond) // the client takes them
				use(-size)
				mu.Lock()
				served++
				mu.Unlock()
			}()
		}
		time.Sleep(time.Minute)
		mu.Lock()
		defer mu.Unlock()
		if served != 100 || b.Used() != 0 {
			t.Errorf("%d of 100 clients are served, %d bytes stay reserved", served, b.Used())
		}
	})
}

func TestReadsGiveUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := &memory.Budget{MaxBytes: 10 * mib}
		b.Take(9 * mib)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		began, r := time.Now(), &memory.Reservation{Budget: b}
		err := Read(ctx, r, func() (int, error) { return 2 * mib, nil }, discardNothing)
		if took := time.Since(began); !errors.Is(err, ErrFull) || took != time.Second {
			t.Errorf("got %v after %v, want %v after 1 s", err, took, ErrFull)
		}
		if err := TryRead(r, func() (int, error) { return 1000, nil }, discardNothing); err != nil {
			t.Errorf("a small value: %v", err)
		}
		if err := TryRead(r, func() (int, error) { return 11 * mib, nil }, discardNothing); !errors.Is(err, kv.ErrTooLarge) {
			t.Errorf("more than the budget: got %v, want %v", err, kv.ErrTooLarge)
		}
		if err := TryRead(r, func() (int, error) { return mib, nil }, discardNothing); err != nil || b.Used() != 10*mib {
			t.Errorf("what fits: %v, %d bytes in use", err, b.Used())
		}
		r.Close()
		if r.Take(1) || b.Used() != 9*mib {
			t.Errorf("%d bytes are in use after a reservation is closed", b.Used())
		}
	})
}
