package memory

import (
	"testing"
	"testing/synctest"
	"time"
)

const mib = 1 << 20

// Answers that must arrive do so even if they are larger than the budget, but then alone.
func TestReceiveLargerThanBudget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := &Budget{MaxBytes: 10 * mib}
		r, other := &Reservation{Budget: b}, &Reservation{Budget: b}
		large := func() int {
			r.Take(12 * mib)
			return 0
		}
		if !other.Receive(func() int { return 3 * mib }) || b.Used() != 3*mib {
			t.Errorf("%d bytes are in use after an answer of 3 MiB", b.Used())
		}
		if r.Receive(large) {
			t.Error("a larger answer than the budget arrives together with another")
		}
		time.AfterFunc(time.Second, other.Close)
		began := time.Now()
		if !r.Wait(t.Context()) || time.Since(began) != time.Second || !r.Receive(large) || b.Used() != 10*mib {
			t.Errorf("alone: %d bytes are in use after %v, want the whole budget after 1 s", b.Used(), time.Since(began))
		}
		r.Close()
		if b.Used() != 0 {
			t.Errorf("%d bytes stay reserved", b.Used())
		}
	})
}

func TestStrictReservationStaysWithinBudget(t *testing.T) {
	b := &Budget{MaxBytes: 10 * mib}
	r := Reservation{Budget: b, Strict: true}
	if !r.Take(6*mib) || r.Take(6*mib) || r.Held() != 6*mib {
		t.Errorf("%d bytes are held after two answers of 6 MiB, want only the first", r.Held())
	}
}

func TestCloseReturnsWhatWasTakenAndAwaited(t *testing.T) {
	b := &Budget{MaxBytes: 10 * mib}
	r := Reservation{Budget: b}
	if !r.TakeOrExceed(mib) || !r.WaitOrExceed(t.Context(), 2*mib) || r.TakeOrExceed(8*mib) || r.Held() != 3*mib {
		t.Errorf("%d bytes are held, want 3 MiB", r.Held())
	}
	r.Close()
	if b.Used() != 0 {
		t.Errorf("%d bytes stay reserved", b.Used())
	}
}
