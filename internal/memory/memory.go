package memory

import (
	"context"
	"slices"
	"sync"

	"github.com/manykv/manykv/internal/testhook/invariant"
)

// Requests of largeBytes or more leave 1/smallShare of a budget free: room for hundreds of ordinary batches.
const largeBytes, smallShare = 1 << 20, 8

// Budget limits the bytes that all users of one purpose hold. Each user must return what it has
// taken.
type Budget struct {
	MaxBytes int64 // must be set before use
	// Alone, if it is larger than MaxBytes, is how much one user may hold while the others hold little. It
	// admits the largest call on a quiet node, but not several of them at once. See Grow.
	Alone int64
	// Temporary marks a budget that is discarded without being emptied, so the Account does not count it.
	Temporary bool

	mu      sync.Mutex // guards the fields below
	used    int64
	waiting []*waiter // in the order in which they get memory
}

type waiter struct {
	bytes int64
	take  func(int64) bool // called with mu held
	ready chan struct{}    // closed when the bytes are taken
}

// Take reserves memory. It returns false if there is not enough.
func (b *Budget) Take(bytes int64) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.take(bytes)
}

// TakeOrExceed is Take for requests that have passed another limit: one that is larger than the
// whole budget fits while nothing else is taken. Otherwise large requests leave a share of the budget
// to small ones, and don't overtake callers that wait.
func (b *Budget) TakeOrExceed(bytes int64) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return (bytes < largeBytes || len(b.waiting) == 0) && b.takeOrExceed(bytes)
}

func (b *Budget) takeOrExceed(bytes int64) bool {
	if b.used == 0 {
		b.add(bytes)
		return true
	}
	if limit := b.limitFor(bytes); bytes >= largeBytes && b.used+bytes > limit-limit/smallShare {
		return false
	}
	return b.take(bytes)
}

// Grow is Take for a user that already holds some bytes.
func (b *Budget) Grow(held, bytes int64) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.used-held <= b.MaxBytes/smallShare && held+bytes <= b.Alone {
		b.add(bytes)
		return true
	}
	return b.take(bytes)
}

// TakeInTurn is Take, but fails while other callers wait.
func (b *Budget) TakeInTurn(bytes int64) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return len(b.waiting) == 0 && b.take(bytes)
}

// take is Take for a caller that holds mu.
func (b *Budget) take(bytes int64) bool {
	if b.used+bytes > b.limitFor(bytes) {
		return false
	}
	b.add(bytes)
	return true
}

// add changes what is taken. The caller holds mu.
func (b *Budget) add(bytes int64) {
	b.used += bytes
	if invariant.Enabled && b.used < 0 {
		invariant.Violated("a budget got back %d bytes, but only %d were taken", -bytes, b.used-bytes)
	}
	if !b.Temporary {
		account.Load().reserve(bytes)
	}
}

// limitFor returns the limit for taking more bytes; see Account.tight. It looks at the heap only if that
// could matter. The caller holds mu.
func (b *Budget) limitFor(bytes int64) int64 {
	if b.used > 0 && b.used+bytes > b.MaxBytes/3 && account.Load().tight() {
		return b.MaxBytes / 2
	}
	return b.MaxBytes
}

// Charge counts memory that is already in use and cannot be refused. It leaves less for others
// instead.
func (b *Budget) Charge(bytes int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.add(bytes)
}

// Give returns memory that was taken or charged.
func (b *Budget) Give(bytes int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.add(-bytes)
	b.admit()
}

// Used returns how many bytes are taken.
func (b *Budget) Used() int64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.used
}

// Free returns how many bytes are left. It is negative while the budget is exceeded.
func (b *Budget) Free() int64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.limitFor(0) - b.used
}

// Wait is Take for a caller that waits for its turn. It returns false if ctx ends first. The caller
// must not hold any of the budget meanwhile, because callers could then wait for each other
// forever.
func (b *Budget) Wait(ctx context.Context, bytes int64) bool { return b.wait(ctx, bytes, b.take) }

// WaitOrExceed is Wait by the rules of TakeOrExceed.
func (b *Budget) WaitOrExceed(ctx context.Context, bytes int64) bool {
	return b.wait(ctx, bytes, b.takeOrExceed)
}

func (b *Budget) wait(ctx context.Context, bytes int64, take func(int64) bool) bool {
	w := &waiter{bytes: bytes, take: take, ready: make(chan struct{})}
	b.mu.Lock()
	b.waiting = append(b.waiting, w)
	b.admit()
	b.mu.Unlock()
	select {
	case <-w.ready:
		AwaitRecall(bytes)
		return true
	case <-ctx.Done():
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	i := slices.Index(b.waiting, w)
	if i < 0 {
		return true // its turn came while ctx ended
	}
	b.waiting = slices.Delete(b.waiting, i, i+1)
	b.admit()
	return false
}

// admit gives memory to waiting callers, as long as there is enough. The caller holds mu.
func (b *Budget) admit() {
	for len(b.waiting) > 0 && b.waiting[0].take(b.waiting[0].bytes) {
		close(b.waiting[0].ready)
		b.waiting = slices.Delete(b.waiting, 0, 1)
	}
}
