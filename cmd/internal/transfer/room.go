package transfer

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/kv"
)

const (
	// roomPause is the time between attempts to write to full disks. Nodes check their free space as often.
	roomPause = time.Second
	// quotaDelay is how long nodes may take to learn that a quota was raised. Waiting any longer is
	// pointless: unlike a compaction, a quota does not go away by itself.
	quotaDelay = 5 * time.Second
)

// roomWait is the wait of one batch for disk space, or for a changed quota to take effect.
type roomWait struct {
	cfg      Config    // with its defaults
	began    time.Time // the time of the first refusal
	forDisks bool      // the batch is counted in Config.waiting
}

// pause waits before the next attempt at a write that found no room. It returns false if the write
// failed for another reason, or has waited long enough.
func (r *roomWait) pause(ctx context.Context, failed error) bool {
	if !errors.Is(failed, kv.ErrNoSpace) || r.cfg.SpaceWait <= 0 {
		return false
	}
	if r.began.IsZero() {
		r.began = time.Now()
	}
	limit := r.cfg.SpaceWait
	if errors.Is(failed, kv.ErrQuota) {
		limit = min(limit, r.cfg.QuotaWait)
	} else {
		r.announce(failed)
	}
	return time.Since(r.began) < limit && wait.For(ctx, roomPause)
}

// announce tells the user that disks are full, unless another waiting batch has done so.
func (r *roomWait) announce(failed error) {
	if r.forDisks {
		return
	}
	r.forDisks = true
	if batch, ok := errors.AsType[*kv.BatchError](failed); ok {
		failed = batch.Err
	}
	if r.cfg.waiting.Add(1) == 1 {
		r.cfg.Note(fmt.Sprintf("waiting up to %v for disk space: %v", r.cfg.SpaceWait, failed))
	}
}

// end takes the result of the batch, and adds to an error how long the batch has waited for disks.
func (r *roomWait) end(err error) error {
	if !r.forDisks {
		return err
	}
	if r.cfg.waiting.Add(-1) == 0 && err == nil {
		r.cfg.Note("the disks have room again")
	}
	if err == nil {
		return nil
	}
	waited := fmt.Sprintf("after waiting %v for disk space", time.Since(r.began).Round(time.Second))
	if batch, ok := errors.AsType[*kv.BatchError](err); ok { // a tally shows only the cause
		batch.Err = fmt.Errorf("%s: %w", waited, batch.Err)
		return batch
	}
	return fmt.Errorf("%s: %w", waited, err)
}
