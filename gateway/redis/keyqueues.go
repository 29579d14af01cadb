package redis

import (
	"context"
	"hash/maphash"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/manykv/manykv/internal/wait"
)

const (
	// maxQueues is how many queues a call may join. More would delay too many other calls.
	maxQueues = 16
	// paceCount is the number of paces. Keys that share one by chance pause together, but have separate queues.
	paceCount = 1024

	// firstBurst and lastBurst are how many commits follow each other before a pause. The pause is needed because the
	// node that leads the shard commits faster than the others, which would otherwise never succeed. Bursts grow while
	// no other node competes.
	firstBurst = 4
	lastBurst  = 16
	// alonePause and sharedPause are how long a queue pauses, as a multiple of the duration of its last commit: long
	// enough to notice other nodes, or to let them have a burst of their own. Measured in TestKeyQueuesAreFair.
	alonePause  = 2
	sharedPause = 8
	// longestPause limits all pauses. Without it, a commit that waited for an election would cause an equally long
	// pause.
	longestPause = 100 * time.Millisecond
)

// keyQueues orders calls that read and then write the same keys, because only one of them can commit at a time. No call
// waits for a key until a commit has failed because of it. From then on, one call of each node competes with those of
// the other nodes.
//
// Each key has its own queue, because a call may hold it for as long as a shard is unavailable.
type keyQueues struct {
	seed maphash.Seed

	mu     sync.Mutex // guards the fields below
	queues map[queueKey]*queue
	paces  [paceCount]pace
}

type queueKey struct {
	bucket uint64
	key    string
}

// queue orders the calls for a key. It exists while calls hold it or wait for it.
type queue struct {
	key   queueKey
	taken chan struct{} // capacity 1: the call that fills it holds the queue. Go serves waiting senders in order
	calls int           // guarded by keyQueues.mu
}

// pace controls when the queues of some keys pause. It outlives them, because a key is often contended again soon.
type pace struct {
	burst     int
	commits   int  // number of commits in the current burst
	contended bool // whether another node was faster since the last pause
}

func newKeyQueues() *keyQueues {
	t := &keyQueues{seed: maphash.MakeSeed(), queues: make(map[queueKey]*queue)}
	for i := range t.paces {
		t.paces[i].burst = firstBurst
	}
	return t
}

// ticket is a call's place in the queues of its keys. Without keys, it never waits for other calls.
type ticket struct {
	all    *keyQueues
	bucket uint64
	keys   []string // sorted, because all calls take queues in the same order
	queues []*queue // held by the call
	taken  bool
}

func (t *keyQueues) of(bucket uint64, keys []string) ticket {
	if len(keys) > 1 {
		keys = slices.Compact(slices.Sorted(slices.Values(keys)))
		keys = keys[:min(len(keys), maxQueues)]
	}
	return ticket{all: t, bucket: bucket, keys: keys}
}

// join returns the queue of a key. The caller must leave it.
func (t *keyQueues) join(key queueKey) *queue {
	t.mu.Lock()
	defer t.mu.Unlock()
	q := t.queues[key]
	if q == nil {
		q = &queue{key: key, taken: make(chan struct{}, 1)}
		t.queues[key] = q
	}
	q.calls++
	return q
}

func (t *keyQueues) leave(q *queue) {
	t.mu.Lock()
	defer t.mu.Unlock()
	q.calls--
	if q.calls == 0 {
		delete(t.queues, q.key)
	}
}

// pace returns the pace of a queue. The caller holds mu.
func (t *keyQueues) pace(q *queue) *pace {
	return &t.paces[(maphash.String(t.seed, q.key.key)+q.key.bucket)%paceCount]
}

// contended reports whether calls hold or wait for the queue of one of the keys.
func (t *keyQueues) contended(bucket uint64, keys []string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.ContainsFunc(keys, func(key string) bool { return t.queues[queueKey{bucket, key}] != nil })
}

// take waits for the queues. It returns false if ctx ends first.
func (t *ticket) take(ctx context.Context) bool {
	for _, key := range t.keys {
		q := t.all.join(queueKey{t.bucket, key})
		select {
		case q.taken <- struct{}{}:
			t.queues = append(t.queues, q)
		case <-ctx.Done():
			t.all.leave(q)
			t.leave()
			return false
		}
	}
	t.taken = true
	return true
}

// leave releases the queues.
func (t *ticket) leave() {
	for _, q := range t.queues {
		<-q.taken
		t.all.leave(q)
	}
	t.queues = nil
}

// awaitRetry waits until a call may retry after a failed commit, given how long the attempt took. If ctx ends first, it
// releases the queues and returns false.
func (t *ticket) awaitRetry(ctx context.Context, took time.Duration) bool {
	if !t.taken {
		return t.take(ctx)
	}
	t.noteContention()
	if !wait.For(ctx, rand.N(min(took, longestPause)+1)) {
		t.end(false, 0)
		return false
	}
	return true
}

// noteContention records that another node was faster.
func (t *ticket) noteContention() {
	t.all.mu.Lock()
	defer t.all.mu.Unlock()
	for _, q := range t.queues {
		p := t.all.pace(q)
		p.contended, p.burst = true, firstBurst
	}
}

// end releases the queues, after a pause if one is due.
func (t *ticket) end(committed bool, took time.Duration) {
	if !t.taken {
		return
	}
	t.taken = false
	pause := time.Duration(0)
	if committed {
		pause = t.committed()
	}
	if pause == 0 {
		t.leave()
		return
	}
	paused := *t
	t.queues = nil
	time.AfterFunc(min(pause*took, longestPause), paused.leave)
}

// committed returns how long the queues must pause now, as a multiple of a commit's duration.
func (t *ticket) committed() (pause time.Duration) {
	t.all.mu.Lock()
	defer t.all.mu.Unlock()
	for _, q := range t.queues {
		pause = max(pause, t.all.pace(q).committed())
	}
	return pause
}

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
