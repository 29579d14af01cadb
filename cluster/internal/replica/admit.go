package replica

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/manykv/manykv/kv"
)

// Every replica must apply what the log has, so only the leader can keep the work of an entry within bounds
// (see "The work of an entry" in package fsm). What it refuses never reaches the log, so replicas of all
// versions agree.

const (
	// maxSessionBytes is the size of a shard's session rows up to which one entry may write them all.
	maxSessionBytes = 16 << 20
	// smallTouchedBytes is how much a proposal may touch and still overtake the larger ones that wait.
	smallTouchedBytes = 1 << 20
)

// admit waits until the shard can take commands that read stored values. All of a shard's proposals together
// touch at most kv.MaxTouchedBytes, which bounds each bundle, and how long other writes wait behind them. The
// caller must call dismiss when the proposal has ended.
//
// In a single queue, a small increment would wait for every large change before it, and measuring all of those at
// once would keep the disk from serving anything else. So large proposals are measured and queued one at a time.
func (q *proposer) admit(ctx context.Context, commands [][]byte) (dismiss func(), err error) {
	if q.r.data == nil {
		return func() {}, nil
	}
	bytes, copied, err := q.r.data.TouchedBytes(ctx, commands, smallTouchedBytes)
	if errors.Is(err, kv.ErrTooLarge) {
		if q.largeTurn.Acquire(ctx, 1) != nil {
			return nil, q.busyWithLargeValues()
		}
		defer q.largeTurn.Release(1)
		bytes, copied, err = q.r.data.TouchedBytes(ctx, commands, kv.MaxTouchedBytes)
	}
	if copied > 0 && q.r.cfg.CheckCopies != nil {
		err = q.r.cfg.CheckCopies(q.r.shard, int64(copied))
	}
	touched := int64(bytes)
	switch {
	case err != nil:
		return nil, err
	case touched == 0:
		return func() {}, nil
	case q.touched.Acquire(ctx, touched) != nil:
		return nil, q.busyWithLargeValues()
	}
	return func() { q.touched.Release(touched) }, nil
}

func (q *proposer) busyWithLargeValues() error {
	return fmt.Errorf("%w: shard %d is busy with changes of large values", kv.ErrUnavailable, q.r.shard)
}

// checkSessions returns an error if the shard's sessions are too large for an entry that writes many of them.
// That takes thousands of clients that stopped with their calls open, or about 300,000 short-lived ones,
// and ends when their sessions expire.
func (r *Replica) checkSessions() error {
	limit := cmp.Or(r.cfg.maxSessionBytes, maxSessionBytes)
	if r.data == nil || r.data.SessionBytes() <= limit {
		return nil
	}
	return fmt.Errorf("%w: the sessions of shard %d have %d bytes, an entry writes at most %d", kv.ErrBusy, r.shard, r.data.SessionBytes(), limit)
}
