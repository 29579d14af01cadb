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
)

const (
	// sharedTries is after how many conflicts a group is halved, because one of its updates may be what makes it fail.
	sharedTries = 8
	// groupKeys is the number of keys to read at which a group takes no more updates.
	groupKeys = 4096

	// firstBurst and lastBurst are how many commits follow each other before a pause. The pause is needed because the
	// node that leads the shard commits faster than the others, which would otherwise never succeed. Bursts grow while
	// no other node competes.
	firstBurst = 2
	lastBurst  = 16
	// alonePause and sharedPause are how long a queue pauses, as a multiple of the duration of its last commit: long
	// enough to notice other nodes, or to let them have a burst of their own. Measured in TestQueuesAreFair.
	alonePause  = 2
	sharedPause = 8
	// longestPause limits all pauses. Without it, a commit that waited for an election would cause an equally long
	// pause.
	longestPause = 100 * time.Millisecond
	// lingerPause is how long an empty queue remembers its keys, because its clients usually come back.
	lingerPause = 20 * time.Millisecond
)

// slotQueues has the updates that compete for the same keys. Only one of them could commit at a time, so all that wait
// in a slot share the next commit (commit_group.go). Then one group of each node competes with those of the other
// nodes. No update waits until commits have failed because of its keys.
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
	pace    pace
}

// queuedUpdate is an update in a queue. While it is part of a group, it belongs to the goroutine that runs the group.
type queuedUpdate struct {
	*update
	ctx       context.Context
	conflicts int
	maxGroup  int  // how many updates its group may have
	failed    bool // it has nothing to commit, and err is its own
	err       error
	done      chan struct{} // closed when err is final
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
func (all *slotQueues) await(ctx context.Context, bucket uint64, work *update, attempt func([]*queuedUpdate) (changed bool, err error)) error {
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
		q = &slotQueue{key: key, turn: make(chan struct{}, 1), hot: make(map[string]struct{}), pace: pace{burst: firstBurst}}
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
func (all *slotQueues) takeTurn(q *slotQueue, u *queuedUpdate, attempt func([]*queuedUpdate) (changed bool, err error)) {
	group := all.gather(q, u)
	if group == nil {
		<-q.turn
		return
	}
	began := time.Now()
	changed, err := attempt(group)
	pause := all.settle(q, group, changed, err, time.Since(began))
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
func (all *slotQueues) settle(q *slotQueue, group []*queuedUpdate, changed bool, err error, took time.Duration) (pause time.Duration) {
	all.mu.Lock()
	defer all.mu.Unlock()
	q.users++
	conflict, apart := isConflict(err), errors.Is(err, errApart)
	clear(q.hot)
	q.heat(q.waiting...)
	if conflict || len(group) > 1 {
		q.heat(group...)
	}
	for _, u := range group {
		switch {
		case u.failed:
		case !conflict && !apart:
			u.err = err
		case u.ctx.Err() != nil:
			u.err = errConflicts
		default:
			u.conflicts++
			if apart || u.conflicts%sharedTries == 0 {
				u.maxGroup = max(len(group)/2, 1)
			}
			q.waiting = append(q.waiting, u)
			continue
		}
		close(u.done)
	}
	switch {
	case conflict:
		q.pace.contended, q.pace.burst = true, firstBurst
		return randomPause(took)
	case changed:
		return min(q.pace.committed()*took, longestPause)
	default:
		return 0
	}
}

// randomPause returns how long to wait after a conflict, given how long the attempt took.
func randomPause(took time.Duration) time.Duration { return rand.N(min(took, longestPause) + 1) }

// backOff waits that long. It returns false if ctx ends first.
func backOff(ctx context.Context, took time.Duration) bool { return wait.For(ctx, randomPause(took)) }

// pace controls when a queue pauses.
type pace struct {
	burst     int
	commits   int  // number of commits in the current burst
	contended bool // whether another node was faster since the last pause
}

// committed returns how long the queue must pause now, as a multiple of a commit's duration.
func (p *pace) committed() (pause time.Duration) {
	p.commits++
	if p.commits < p.burst {
		return 0
	}
	pause = alonePause
	if p.contended {
		pause = sharedPause
	}
	p.burst = min(2*p.burst, lastBurst)
	p.commits = 0
	p.contended = false
	return pause
}
