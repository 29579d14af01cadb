package memory

import (
	"context"
	"runtime"
	"testing"
	"testing/synctest"
	"time"
)

func TestWhatFits(t *testing.T) {
	b := Budget{MaxBytes: 10}
	for _, step := range []struct {
		what string
		got  bool
		want bool
	}{
		{"more than there is", b.Take(11), false},
		{"more than there is, while nothing is taken", b.TakeOrExceed(11), true},
		{"anything beside it", b.TakeOrExceed(1), false},
	} {
		if step.got != step.want {
			t.Errorf("%s: %v, want %v", step.what, step.got, step.want)
		}
	}
	b.Give(11)
	b.Charge(8)
	if b.Take(3) || !b.Take(2) || b.Used() != 10 {
		t.Errorf("after a charge of 8 out of 10: %d in use", b.Used())
	}
}

func TestMemoryIsGivenInTurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := Budget{MaxBytes: 10}
		b.Take(10)
		first := make(chan bool)
		go func() { first <- b.Wait(t.Context(), 8) }()
		synctest.Wait()
		short, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if b.Wait(short, 1) {
			t.Error("the second got memory before the first")
		}
		b.Give(5)
		if b.TakeInTurn(1) {
			t.Error("a third got memory while the first waits")
		}
		b.Give(5)
		if !<-first || b.Used() != 8 {
			t.Errorf("the first got nothing: %d in use", b.Used())
		}
	})
}

func TestLargeRequestsLeaveRoomAndWaitInOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := &Budget{MaxBytes: 8 * largeBytes}
		if !b.TakeOrExceed(6*largeBytes) || b.TakeOrExceed(2*largeBytes) {
			t.Fatal("large requests must get seven eighths of the budget, and no more")
		}
		admitted := false
		go func() { admitted = b.WaitOrExceed(t.Context(), 9*largeBytes) }()
		synctest.Wait()
		if b.TakeOrExceed(largeBytes) || !b.TakeOrExceed(100) {
			t.Error("only small requests may overtake one that waits")
		}
		b.Give(6*largeBytes + 100)
		synctest.Wait()
		if !admitted || b.Used() != 9*largeBytes {
			t.Errorf("in an empty budget, the waiting request is admitted: %v, with %d bytes used", admitted, b.Used())
		}
	})
}

func TestOnlyOneHolderExceedsTheBudget(t *testing.T) {
	b := &Budget{MaxBytes: 80, Alone: 200}
	if !b.Grow(0, 11) || !b.Grow(0, 60) || b.Grow(60, 60) {
		t.Error("a holder must stay within the budget while another one has more than an eighth")
	}
	b.Give(1)
	if !b.Grow(60, 140) || b.Grow(200, 1) || b.Grow(10, 1) {
		t.Errorf("with %d bytes used, want one holder with 200 and nothing more for anybody", b.Used())
	}
}

func TestBudgetsShrinkWhileTheHeapIsTight(t *testing.T) {
	runtime.GC()
	b := &Budget{MaxBytes: 100}
	openAccount(t, 100)
	if !b.Take(40) || !b.Take(10) || b.Take(1) {
		t.Errorf("%d bytes were admitted, want 50", b.Used())
	}
	openAccount(t, 1<<50)
	if !b.Take(50) {
		t.Error("with room on the heap, the whole budget must be available")
	}
	account.Load().offHeap.Store(1<<50 - 100)
	b.Give(50)
	if b.Take(1) {
		t.Error("memory outside the heap has counted as room for the heap")
	}
}
