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
	// maxLanes is how many queues a call may join. More would delay too many other calls.
	maxLanes = 16
	// paceCount is the number of paces. Keys that share one by chance pause together, but have separate queues.
	paceCount = 1024

	// firstBurst and lastBurst are how many commits follow each other before a pause. The pause is needed because the
	// node that leads the shard commits faster than the others, which would otherwise never succeed. Bursts grow while
	// no other node competes.
	firstBurst = 4
	lastBurst  = 16
	// alonePause and sharedPause are how long a lane pauses, as a multiple of the duration of its last commit: long
	// enough to notice other nodes, or to let them have a burst of their own. Measured in TestTurnsAreFair.
	alonePause  = 2
	sharedPause = 8
	// longestPause limits all pauses. Without it, a commit that waited for an election would cause an equally long
	// pause.
	longestPause = 100 * time.Millisecond
)

// turns queues calls that read and then write the same keys, because only one of them can commit at a time. No call
// waits for a key until a commit has failed because of it. From then on, one call of each node competes with those of
// the other nodes.
//
// Each key has its own queue, because a call may hold it for as long as a shard is unavailable.
type turns struct {
	seed maphash.Seed

	mu    sync.Mutex // guards the fields below
	lanes map[laneKey]*lane
	paces [paceCount]pace
}

type laneKey struct {
	bucket uint64
	key    string
}

// lane is the queue of a key. It exists while calls hold it or wait for it.
type lane struct {
	key   laneKey
	taken chan struct{} // capacity 1: the call that fills it holds the lane. Go serves waiting senders in order
	calls int           // guarded by turns.mu
}

// pace controls when the lanes of some keys pause. It outlives them, because a key is often contended again soon.
type pace struct {
	burst   int
	commits int  // number of commits in the current burst
	met     bool // whether another node was faster since the last pause
}

func newTurns() *turns {
	t := &turns{seed: maphash.MakeSeed(), lanes: make(map[laneKey]*lane)}
	for i := range t.paces {
		t.paces[i].burst = firstBurst
	}
	return t
}

// turn is a call's place in the queues of its keys. Without keys, it never waits for other calls.
type turn struct {
	all    *turns
	bucket uint64
	keys   []string // sorted, because all calls take lanes in the same order
	lanes  []*lane  // held by the call
	taken  bool
}

func (t *turns) of(bucket uint64, keys []string) turn {
	if len(keys) > 1 {
		keys = slices.Compact(slices.Sorted(slices.Values(keys)))
		keys = keys[:min(len(keys), maxLanes)]
	}
	return turn{all: t, bucket: bucket, keys: keys}
}

// join returns the lane of a key. The caller must leave it.
func (t *turns) join(key laneKey) *lane {
	t.mu.Lock()
	defer t.mu.Unlock()
	l := t.lanes[key]
	if l == nil {
		l = &lane{key: key, taken: make(chan struct{}, 1)}
		t.lanes[key] = l
	}
	l.calls++
	return l
}

func (t *turns) leave(l *lane) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if l.calls--; l.calls == 0 {
		delete(t.lanes, l.key)
	}
}

// pace returns the pace of a lane. The caller holds mu.
func (t *turns) pace(l *lane) *pace {
	return &t.paces[(maphash.String(t.seed, l.key.key)+l.key.bucket)%paceCount]
}

// contended reports whether calls hold or wait for the lane of one of the keys.
func (t *turns) contended(bucket uint64, keys []string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.ContainsFunc(keys, func(key string) bool { return t.lanes[laneKey{bucket, key}] != nil })
}

// take waits for the lanes. It returns false if ctx ends first.
func (t *turn) take(ctx context.Context) bool {
	for _, key := range t.keys {
		l := t.all.join(laneKey{t.bucket, key})
		select {
		case l.taken <- struct{}{}:
			t.lanes = append(t.lanes, l)
		case <-ctx.Done():
			t.all.leave(l)
			t.leave()
			return false
		}
	}
	t.taken = true
	return true
}

// leave releases the lanes.
func (t *turn) leave() {
	for _, l := range t.lanes {
		<-l.taken
		t.all.leave(l)
	}
	t.lanes = nil
}

// awaitRetry waits until a call may retry after a failed commit, given how long the attempt took. If ctx ends first, it
// releases the lanes and returns false.
func (t *turn) awaitRetry(ctx context.Context, took time.Duration) bool {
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
func (t *turn) noteContention() {
	t.all.mu.Lock()
	defer t.all.mu.Unlock()
	for _, l := range t.lanes {
		p := t.all.pace(l)
		p.met, p.burst = true, firstBurst
	}
}

// end releases the lanes, after a pause if one is due.
func (t *turn) end(committed bool, took time.Duration) {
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
	t.lanes = nil
	time.AfterFunc(min(pause*took, longestPause), paused.leave)
}

// committed returns how long the lanes must pause now, as a multiple of a commit's duration.
func (t *turn) committed() (pause time.Duration) {
	t.all.mu.Lock()
	defer t.all.mu.Unlock()
	for _, l := range t.lanes {
		pause = max(pause, t.all.pace(l).committed())
	}
	return pause
}

func (p *pace) committed() (pause time.Duration) {
	if p.commits++; p.commits < p.burst {
		return 0
	}
	pause = alonePause
	if p.met {
		pause = sharedPause
	}
	p.burst, p.commits, p.met = min(2*p.burst, lastBurst), 0, false
	return pause
}
