package cluster

import (
	"sync"
	"time"

	"github.com/manykv/manykv/cluster/internal/history"
	"github.com/manykv/manykv/sharding"
)

// History is the load of the cluster, or of one node, during the last hour, as far as this node knows.
type History struct {
	Step  time.Duration // the length of each step
	Ended time.Time     // end of the newest step
	Steps []Load        // oldest first
}

// Load is what nodes served in one step. It counts requests to each node separately: a client's
// call sends one to each node that leads one of its keys.
type Load struct {
	Nodes         int     // how many nodes reported; 0: nothing is known about the step
	Disk          uint64  // bytes of log and data on the fullest node
	Failed        float64 // requests per second that timed out or were refused by busy nodes
	Reads, Writes Served
}

// Served is how many requests of one kind were served, and how long they took.
type Served struct {
	Requests, Keys float64       // per second
	P50, P99       time.Duration // 0 without requests
}

// History returns the load of the cluster. It omits steps that some nodes have not reported yet.
func (n *Node) History() History { return n.historyOf(n.history.Loads()) }

// NodeHistory returns the load of one node, in the same steps as History.
func (n *Node) NodeHistory(node sharding.NodeID) History { return n.historyOf(n.history.LoadsOf(node)) }

func (n *Node) historyOf(steps []history.Load, ended time.Time) History {
	step := n.history.Step()
	h := History{Step: step, Ended: ended, Steps: make([]Load, len(steps))}
	for i := range steps {
		l := &steps[len(steps)-1-i]
		h.Steps[i] = Load{
			Nodes: int(l.Nodes), Disk: l.Disk, Failed: float64(l.Failed) / step.Seconds(),
			Reads: servedOf(l, history.Reads, step), Writes: servedOf(l, history.Writes, step),
		}
	}
	return h
}

func servedOf(l *history.Load, k history.Kind, step time.Duration) Served {
	var requests uint64
	for _, n := range l.Took[k] {
		requests += n
	}
	return Served{
		Requests: float64(requests) / step.Seconds(), Keys: float64(l.Keys[k]) / step.Seconds(),
		P50: quantile(&l.Took[k], requests, 0.5), P99: quantile(&l.Took[k], requests, 0.99),
	}
}

// quantile estimates a quantile of durations from their buckets, like Prometheus'
// histogram_quantile.
func quantile(took *[history.DurationBuckets + 1]uint64, total uint64, q float64) time.Duration {
	rank, lower := q*float64(total), 0.0
	for i, upper := range secondsBuckets {
		if n := float64(took[i]); n > 0 && rank <= n {
			return time.Duration((lower + (upper-lower)*rank/n) * float64(time.Second))
		}
		rank -= float64(took[i])
		lower = upper
	}
	if total == 0 {
		return 0
	}
	return time.Duration(lower * float64(time.Second))
}

// loadMeter adds up the load of a node from its metrics and its stores.
type loadMeter struct{ *Node }

// Served returns the load of this node since it started. It is called at every step of the history, so it also
// samples the reads for the recent hit rate.
func (n loadMeter) Served() (history.Load, error) {
	l, err := n.meter.served()
	store := n.store.Stats()
	n.recent.sample(cacheReads{store.ValueHits, store.ValueMisses})
	l.Disk = uint64(n.logs.Stats().Journal) + store.DiskBytes
	return l, err
}

// recentSteps is the number of samples in a minute, after which a hit rate no longer reflects how a
// cache warmed up.
const recentSteps = int(time.Minute / history.StepTime)

// cacheReads counts the keys that were read from memory (hits) and from the tables (misses).
type cacheReads struct{ hits, misses uint64 }

// recentReads turns counts since the node's start into counts of the last minute.
type recentReads struct {
	mu      sync.Mutex
	samples [recentSteps]cacheReads // a ring
	oldest  int                     // index in samples
}

// sample records the totals. The node calls it every history.StepTime.
func (r *recentReads) sample(total cacheReads) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.samples[r.oldest] = total
	r.oldest = (r.oldest + 1) % recentSteps
}

// since returns how much the totals have grown since the oldest sample.
func (r *recentReads) since(total cacheReads) cacheReads {
	r.mu.Lock()
	defer r.mu.Unlock()
	old := r.samples[r.oldest]
	return cacheReads{total.hits - min(old.hits, total.hits), total.misses - min(old.misses, total.misses)}
}
