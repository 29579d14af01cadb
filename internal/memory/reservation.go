package memory

import (
	"context"
	"sync"
	"sync/atomic"
)

const (
	// SmallBytes is the size up to which what was read needs no reservation, because each client may have buffers of
	// that size.
	SmallBytes = 64 << 10
	// waitMargin is how much more a Reservation waits for than its last read needed, because the values may have grown.
	waitMargin = 64 << 10
)

// Reservation is the part of a Budget that one user holds. It remembers how much that is, so that Close can return
// all of it. It is safe for concurrent use.
//
// A user either builds an answer, and reserves what it adds with TakeOrExceed and WaitOrExceed. Or it receives answers
// whose sizes it learns only when they arrive. It then runs its read in Try or Receive, and whoever receives an
// answer for that read calls Take first. If an answer does not fit, the user calls Wait and reads again.
type Reservation struct {
	Budget *Budget // must be set before use
	// Strict makes Take refuse answers that are larger than the whole budget. Otherwise they take all of it.
	Strict bool

	mu      sync.Mutex   // guards the fields below
	held    atomic.Int64 // bytes reserved in the budget; Held reads it without mu, once for each value of an answer
	used    int          // bytes taken by answers: at most held, unless one was refused
	minHeld int          // bytes that stay held during a read that waited for them
	asked   int          // bytes requested by the last Wait; 0 after a successful read
	refused bool         // whether an answer was refused since the last read began
	closed  bool
}

// Held returns how many bytes are reserved.
func (r *Reservation) Held() int { return int(r.held.Load()) }

// Close releases all memory. Take fails afterwards.
func (r *Reservation) Close() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.shrink(0)
	r.closed = true
}

// TakeOrExceed reserves more memory by the rules of Budget.TakeOrExceed.
func (r *Reservation) TakeOrExceed(bytes int) bool {
	if !r.Budget.TakeOrExceed(int64(bytes)) {
		return false
	}
	r.add(bytes)
	return true
}

// WaitOrExceed reserves more memory by the rules of Budget.WaitOrExceed. It keeps what is held while it waits, so ctx
// must have a deadline.
func (r *Reservation) WaitOrExceed(ctx context.Context, bytes int) bool {
	if !r.Budget.WaitOrExceed(ctx, int64(bytes)) {
		return false
	}
	r.add(bytes)
	return true
}

func (r *Reservation) add(bytes int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.held.Add(int64(bytes))
}

// Take reserves memory for an answer, and returns false if there is not enough.
func (r *Reservation) Take(bytes int) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.closed {
		return false
	}
	r.used += bytes
	need := r.used
	if !r.Strict {
		// An answer is slightly larger than its values, which alone may fill the budget.
		need = min(need, int(r.Budget.MaxBytes))
	}
	if !r.grow(need) {
		r.refused = true
		return false
	}
	return true
}

// Give releases the memory of an answer that did not arrive or is no longer needed.
func (r *Reservation) Give(bytes int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.closed {
		return
	}
	r.used -= bytes
	r.shrink(max(r.used, r.minHeld))
}

// grow reserves what is missing to hold the given size, unless other users wait. The caller holds mu.
func (r *Reservation) grow(to int) bool {
	missing := int64(to - r.Held())
	if missing <= 0 {
		return true
	}
	if !r.Budget.TakeInTurn(missing) {
		return false
	}
	r.held.Add(missing)
	return true
}

// shrink releases everything held beyond the given size. The caller holds mu.
func (r *Reservation) shrink(to int) {
	if excess := int64(r.Held() - to); excess > 0 {
		r.Budget.Give(excess)
		r.held.Add(-excess)
	}
}

// Try runs a read, which calls Take for its answers and returns how many bytes it keeps. It returns false if there was
// too little memory. Otherwise exactly that size stays reserved.
func (r *Reservation) Try(read func() (size int)) (fits bool) {
	r.mu.Lock()
	r.used, r.refused = 0, false
	r.mu.Unlock()

	size := read()

	r.mu.Lock()
	defer r.mu.Unlock()
	r.minHeld = 0
	if r.refused {
		return false
	}
	r.used = size
	if !r.grow(size) {
		return false
	}
	r.shrink(size)
	r.asked = 0
	return true
}

// Receive is like Try, for answers of any size that must arrive: the largest get the whole budget. The memory of the
// answers stays reserved, and at least size, unless neither exceeds SmallBytes.
func (r *Reservation) Receive(read func() (size int)) (fits bool) {
	return r.Try(func() int {
		size := read()
		r.mu.Lock()
		defer r.mu.Unlock()
		size = min(max(size, r.used), int(r.Budget.MaxBytes))
		if size <= SmallBytes {
			return 0
		}
		return size
	})
}

// Wait releases what is held and waits for the memory that the last read needed. It returns false if ctx ends first.
func (r *Reservation) Wait(ctx context.Context) bool {
	r.mu.Lock()
	r.shrink(0)
	// More answers may follow the refused one, so each further Wait asks for twice as much.
	r.asked = min(max(r.used+waitMargin, 2*r.asked), int(r.Budget.MaxBytes))
	asked := r.asked
	r.mu.Unlock()
	if !r.Budget.Wait(ctx, int64(asked)) {
		return false
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.held.Store(int64(asked))
	r.minHeld = asked
	return true
}
