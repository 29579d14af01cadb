package backup

import (
	"context"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/sharding"
)

// This file decides which shards a backup reads at once.
//
// A fixed number per node would fail with a slow target: the scans would share its speed, and nodes end
// scans that are too slow. Each open scan also keeps old data on its node's disk. So a backup begins with two
// scans, and adds more only while they would make it faster.

const (
	// minParallel is how many shards are always read concurrently, which hides the round trips.
	minParallel = 2
	// maxParallel bounds the memory of the process. A scan takes a few times the size of its page.
	maxParallel = 64
	// scansPerProcessor bounds the scans of a small machine, which has to compress their pages.
	scansPerProcessor = 4
	// scansPerNode is half of what a node allows, so that two backups can run at once.
	scansPerNode = 4
	// minScanSpeed is the bytes per second that scans must average before another one begins. Nodes require a third of it.
	minScanSpeed = 3 << 20
	// maxThrottledShare is the part of their time that scans may spend waiting for the rate or the target
	// before more scans count as useless.
	maxThrottledShare = 0.25
	// reviewInterval is how often the number of scans changes by one. It spans several pages of a distant node.
	reviewInterval = 2 * time.Second
)

// scanQueue has the shards of a backup, and lets them begin.
type scanQueue struct {
	maxRunning int

	mu      sync.Mutex // guards the fields below, and those of the shards
	shards  []queuedShard
	limit   int // how many scans may run now
	running int
	byNode  map[sharding.NodeID]int // running scans
}

// queuedShard is a shard in a scanQueue.
type queuedShard struct {
	node    sharding.NodeID // its leader, as far as is known
	waiting bool
	begin   chan struct{} // receives a value when the waiting ends
}

// newScanQueue returns a queue in which all groups wait. Its methods take their indexes.
func newScanQueue(groups []sharding.Group) *scanQueue {
	q := &scanQueue{
		maxRunning: min(scansPerProcessor*runtime.GOMAXPROCS(0), maxParallel),
		limit:      minParallel,
		byNode:     make(map[sharding.NodeID]int),
	}
	for i := range groups {
		q.shards = append(q.shards, queuedShard{node: anyReplica(&groups[i]), waiting: true, begin: make(chan struct{}, 1)})
	}
	q.dispatch()
	return q
}

// anyReplica stands for a shard's leader until its scan has found that.
func anyReplica(g *sharding.Group) sharding.NodeID {
	if len(g.Replicas) == 0 {
		return ""
	}
	return g.Replicas[0]
}

// countNodes returns how many nodes hold the groups.
func countNodes(groups []sharding.Group) int {
	nodes := make(map[sharding.NodeID]bool)
	for i := range groups {
		for _, id := range groups[i].Replicas {
			nodes[id] = true
		}
	}
	return len(nodes)
}

// dispatch lets shards begin, first those on the nodes with the fewest scans. The caller holds mu.
func (q *scanQueue) dispatch() {
	for q.running < q.limit {
		var next *queuedShard
		fewest := scansPerNode
		for i := range q.shards {
			if s := &q.shards[i]; s.waiting && q.byNode[s.node] < fewest {
				next, fewest = s, q.byNode[s.node]
			}
		}
		if next == nil {
			return
		}
		next.waiting = false
		q.running++
		q.byNode[next.node]++
		next.begin <- struct{}{}
	}
}

// await returns when a shard may begin.
func (q *scanQueue) await(ctx context.Context, i int) error {
	select {
	case <-q.shards[i].begin:
	case <-ctx.Done():
	}
	return context.Cause(ctx)
}

// locate records the node on which a shard's scan has begun, and reports whether it may continue there.
func (q *scanQueue) locate(i int, node sharding.NodeID) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	s := &q.shards[i]
	q.byNode[s.node]--
	s.node = node
	q.byNode[node]++
	return q.byNode[node] <= scansPerNode
}

// finish records that a shard is complete.
func (q *scanQueue) finish(i int) { q.release(i, false) }

// requeue makes a shard wait for another scan.
func (q *scanQueue) requeue(i int) { q.release(i, true) }

func (q *scanQueue) release(i int, again bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.shards[i].waiting = again
	q.running--
	q.byNode[q.shards[i].node]--
	q.dispatch()
}

// review allows one scan more or one fewer than are running, given the bytes that they have read in the last
// interval and how long they were throttled in total. Running scans always continue.
func (q *scanQueue) review(bytes int64, throttled time.Duration) {
	q.mu.Lock()
	defer q.mu.Unlock()
	scanSeconds := float64(q.running) * reviewInterval.Seconds()
	wanted := q.running - 1
	if float64(bytes) >= minScanSpeed*scanSeconds && throttled.Seconds() <= maxThrottledShare*scanSeconds {
		wanted = q.running + 1
	}
	q.limit = min(max(wanted, minParallel), q.maxRunning)
	q.dispatch()
}

// adjustScans reviews the number of scans until ctx ends.
func (m *backupRun) adjustScans(ctx context.Context) {
	lastBytes, lastThrottled := m.bytes.Load(), m.paced.Load()+m.to.waited.Load() // from earlier rounds
	for range wait.Every(ctx, reviewInterval) {
		bytes, throttled := m.bytes.Load(), m.paced.Load()+m.to.waited.Load()
		m.queue.review(bytes-lastBytes, time.Duration(throttled-lastThrottled))
		lastBytes, lastThrottled = bytes, throttled
	}
}

func addTimeSince(total *atomic.Int64, began time.Time) { total.Add(int64(time.Since(began))) }
