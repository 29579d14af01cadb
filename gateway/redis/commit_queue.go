package redis

import (
	"context"
	"errors"
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/kv"
)

const (
	// groupKeys is the number of keys to read at which a group takes no more updates.
	groupKeys = 4096

	// burst is after how many commits without a claim a queue pauses. The node that leads the shard commits faster than the
	// others, which would otherwise never succeed.
	burst = 4
	// longestPause limits all pauses. Without it, a commit that waited for an election would cause an equally long
	// pause.
	longestPause = 100 * time.Millisecond
	// lingerPause is how long an empty queue remembers its keys, because its clients usually come back.
	lingerPause = 20 * time.Millisecond
)

// slotQueues has the updates that compete for the same keys. Only one of them could commit at a time, so all that wait
// in a slot share the next commit (commit_group.go). Its claim on the keys makes the groups of other
// nodes and all other writers take turns with it. No update waits until commits have failed because of its keys.
//
// Each slot has its own queue, because a group may hold it for as long as its shard is unavailable.
type slotQueues struct {
	count atomic.Int32 // len(bySlot), which is usually 0

	mu     sync.Mutex // guards bySlot and the queues
	bySlot map[queueKey]*slotQueue
}

type queueKey struct {
	bucket uint64
	slot   uint16
}

// slotQueue exists while it has users: updates, and timers that keep it for a moment.
type slotQueue struct {
	key     queueKey
	turn    chan struct{} // capacity 1: the update that fills it runs the next group. Go serves waiting senders in order
	users   int
	waiting []*queuedUpdate
	hot     map[string]struct{} // the keys that these read, and those of the last group if it had competition
	commits int
}

// queuedUpdate is an update in a queue. While it is part of a group, it belongs to the goroutine that runs the group.
type queuedUpdate struct {
	*update
	ctx      context.Context
	ran      bool // it ran in its group's last attempt
	maxGroup int  // how many updates its group may have
	failed   bool // it has nothing to commit, and err is its own
	err      error
	done     chan struct{} // closed when err is final
}

// contended reports whether updates compete for one of the keys, which share a slot.
func (all *slotQueues) contended(bucket uint64, keys []string) bool {
	if all.count.Load() == 0 {
		return false
	}
	key := queueKey{bucket, slotOf(bucket, keys[0])}
	all.mu.Lock()
	defer all.mu.Unlock()
	q := all.bySlot[key]
	return q != nil && slices.ContainsFunc(keys, func(key string) bool {
		_, hot := q.hot[key]
		return hot
	})
}

// await waits until a group has committed an update. attempt runs and commits a group once.
func (all *slotQueues) await(ctx context.Context, bucket uint64, work *update, attempt func([]*queuedUpdate) outcome) error {
	u := &queuedUpdate{update: work, ctx: ctx, maxGroup: math.MaxInt, done: make(chan struct{})}
	q := all.join(queueKey{bucket, slotOf(bucket, u.reads[0])}, u)
	defer all.leave(q)
	for {
		select {
		case <-u.done:
			return u.err
		case <-ctx.Done():
			if all.withdraw(q, u) {
				return errConflicts
			}
			<-u.done
			return u.err
		case q.turn <- struct{}{}:
			all.takeTurn(q, u, attempt)
		}
	}
}

func (all *slotQueues) join(key queueKey, u *queuedUpdate) *slotQueue {
	all.mu.Lock()
	defer all.mu.Unlock()
	q := all.bySlot[key]
	if q == nil {
		q = &slotQueue{key: key, turn: make(chan struct{}, 1), hot: make(map[string]struct{})}
		if all.bySlot == nil {
			all.bySlot = make(map[queueKey]*slotQueue)
		}
		all.bySlot[key] = q
		all.count.Add(1)
	}
	q.users++
	q.waiting = append(q.waiting, u)
	q.heat(u)
	return q
}

func (all *slotQueues) leave(q *slotQueue) {
	all.mu.Lock()
	defer all.mu.Unlock()
	q.users--
	if q.users == 0 {
		delete(all.bySlot, q.key)
		all.count.Add(-1)
	}
}

func (q *slotQueue) heat(updates ...*queuedUpdate) {
	for _, u := range updates {
		for _, key := range u.reads {
			q.hot[key] = struct{}{}
		}
	}
}

// withdraw removes a waiting update. It returns false if a group has taken it.
func (all *slotQueues) withdraw(q *slotQueue, u *queuedUpdate) bool {
	all.mu.Lock()
	defer all.mu.Unlock()
	i := slices.Index(q.waiting, u)
	if i >= 0 {
		q.waiting = slices.Delete(q.waiting, i, i+1)
	}
	return i >= 0
}

// takeTurn runs a group around an update, and then passes the turn on, after a pause if one is due.
func (all *slotQueues) takeTurn(q *slotQueue, u *queuedUpdate, attempt func([]*queuedUpdate) outcome) {
	group := all.gather(q, u)
	if group == nil {
		<-q.turn
		return
	}
	began := time.Now()
	result := attempt(group)
	if result.isRepeated() {
		for _, u := range group {
			if !u.failed {
				u.discard()
			}
		}
	}
	pause := all.settle(q, group, result, time.Since(began))
	if pause == 0 {
		<-q.turn
	} else {
		time.AfterFunc(pause, func() { <-q.turn })
	}
	time.AfterFunc(pause+lingerPause, func() { all.leave(q) })
}

// gather takes an update out of the queue, with those that can share its commit. It returns nil if the update has ended.
func (all *slotQueues) gather(q *slotQueue, first *queuedUpdate) (group []*queuedUpdate) {
	all.mu.Lock()
	defer all.mu.Unlock()
	if first.ctx.Err() != nil || !slices.Contains(q.waiting, first) {
		return nil
	}
	size, maxSize, keys := 1, first.maxGroup, len(first.reads)
	q.waiting = slices.DeleteFunc(q.waiting, func(u *queuedUpdate) bool {
		if u != first {
			if size >= min(maxSize, u.maxGroup) || keys+len(u.reads) > groupKeys || u.ctx.Err() != nil {
				return false
			}
			size, maxSize, keys = size+1, min(maxSize, u.maxGroup), keys+len(u.reads)
		}
		group = append(group, u)
		return true
	})
	return group
}

// settle ends the updates of a group, or returns them to the queue. It returns how long the queue must pause, and adds
// a user for the caller's timer.
func (all *slotQueues) settle(q *slotQueue, group []*queuedUpdate, result outcome, took time.Duration) (pause time.Duration) {
	all.mu.Lock()
	defer all.mu.Unlock()
	q.users++
	conflict := isConflict(result.err)
	clear(q.hot)
	q.heat(q.waiting...)
	if conflict || result.changed && (len(group) > 1 || group[0].conflicts > 0) {
		q.heat(group...)
	}
	var again []*queuedUpdate
	for _, u := range group {
		switch {
		case u.failed:
		case !result.isRepeated() && (u.ran || result.err != nil && !errors.Is(result.err, kv.ErrUnknown)):
			u.err = result.err
		case u.ctx.Err() != nil:
			u.err = errConflicts
		default:
			if errors.Is(result.err, errApart) {
				u.maxGroup = max(len(group)/2, 1)
			}
			if conflict {
				u.conflicts++
			}
			u.ran, again = false, append(again, u)
			continue
		}
		close(u.done)
	}
	q.waiting = slices.Insert(q.waiting, 0, again...) // later updates must not overtake them
	if result.changed && !result.claimed && !conflict {
		q.commits++
		if q.commits%burst == 0 {
			return min(2*burst*took, longestPause)
		}
	}
	if conflict {
		return randomPause(took)
	}
	return 0
}

// isRepeated reports whether the updates of a group must run again.
func (o outcome) isRepeated() bool { return isConflict(o.err) || errors.Is(o.err, errApart) }

// randomPause returns how long to wait after a conflict, given how long the attempt took.
func randomPause(took time.Duration) time.Duration { return rand.N(min(took, longestPause) + 1) }

// backOff waits that long. It returns false if ctx ends first.
func backOff(ctx context.Context, took time.Duration) bool { return wait.For(ctx, randomPause(took)) }
