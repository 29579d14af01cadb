package guard

import (
	"context"
	"errors"
	"fmt"

	"github.com/manykv/manykv/internal/memory"
	"github.com/manykv/manykv/kv"
)

// ErrFull is returned if there is no memory for large values at the moment.
var ErrFull = fmt.Errorf("%w: other large answers are being sent", kv.ErrBusy)

// TryRead runs a read, which takes memory for its answers from r (coordinator.WithMemory) and returns the size of its
// values. Afterwards, exactly that size stays reserved, unless it is small. If there was too little memory, TryRead calls
// discard, which drops what was read, and returns ErrFull. It returns kv.ErrTooLarge if the whole budget is too small.
func TryRead(r *memory.Reservation, read func() (size int, err error), discard func()) (err error) {
	fits := r.Try(func() (size int) {
		size, err = read()
		if size <= memory.SmallBytes {
			return 0
		}
		if limit := r.Budget.MaxBytes; int64(size) > limit {
			err = fmt.Errorf("%w: the answer has %d bytes, at most %d are allowed", kv.ErrTooLarge, size, limit)
			return 0
		}
		return size
	})
	if !fits {
		discard()
		return ErrFull
	}
	return err
}

// Read is like TryRead, but while there is too little memory, it releases its own, waits, and reads again, until ctx ends.
func Read(ctx context.Context, r *memory.Reservation, read func() (size int, err error), discard func()) error {
	for {
		err := TryRead(r, read, discard)
		if !errors.Is(err, ErrFull) || !r.Wait(ctx) {
			return err
		}
	}
}
