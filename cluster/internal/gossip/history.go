package gossip

import (
	"maps"
	"sync"
	"time"

	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/sharding"
)

// Each node keeps the load of the whole cluster during the last hour, for people who investigate a
// problem afterwards, perhaps of a node that no longer responds. Nodes gossip what they served in
// each step, and a node that starts copies the history of another. The history is for display only:
// gossip may be lost.

const (
	// StepTime is short enough to show a failover, and long enough to make the cost of reporting
	// negligible.
	StepTime = 5 * time.Second
	// DurationBuckets is the number of buckets for durations, without the last one, which has no
	// upper bound.
	DurationBuckets = 18
	// historySteps is the number of steps in an hour.
	historySteps = 720
	// reportSteps is how many steps a packet contains, so that a lost packet leaves no gap.
	reportSteps = 4
)

// Kind distinguishes reads from writes.
type Kind int

// The kinds of requests.
const (
	Reads Kind = iota
	Writes
	Kinds
)

// Load is what nodes served in one step.
type Load struct {
	Nodes  uint64 // how many nodes reported it
	Failed uint64 // requests that were busy, unavailable or unknown
	Disk   uint64 // bytes on the fullest node
	Keys   [Kinds]uint64
	Took   [Kinds][DurationBuckets + 1]uint64 // requests by duration
}

// add adds what other nodes served in the same step.
func (l *Load) add(o *Load) {
	l.Nodes += o.Nodes
	l.Failed += o.Failed
	l.Disk = max(l.Disk, o.Disk)
	for k := range Kinds {
		l.Keys[k] += o.Keys[k]
		for i := range l.Took[k] {
			l.Took[k][i] += o.Took[k][i]
		}
	}
}

// since returns what was served after an earlier count.
func (l Load) since(earlier *Load) Load {
	l.Failed -= earlier.Failed
	for k := range Kinds {
		l.Keys[k] -= earlier.Keys[k]
		for i := range l.Took[k] {
			l.Took[k][i] -= earlier.Took[k][i]
		}
	}
	return l
}

// history records the load of the cluster in steps, which are numbered by this node's monotonic
// clock.
type history struct {
	began time.Time // beginning of step historySteps; earlier steps were over when this process started

	mu        sync.Mutex // guards the fields below
	steps     [historySteps]Load
	next      int64 // steps[n%historySteps] is step n, for the historySteps numbers below this one
	reporters map[sharding.NodeID]*reporter
	byNode    map[sharding.NodeID][]nodeStep // oldest first; never empty
}

// reporter is a node that reports its load.
type reporter struct {
	stepOffset int64 // from its step numbers to ours
	last       int64 // its newest step that was added, by our number
}

func newHistory() *history {
	return &history{
		began: time.Now(), next: historySteps,
		reporters: make(map[sharding.NodeID]*reporter), byNode: make(map[sharding.NodeID][]nodeStep),
	}
}

// advanceLocked removes steps that are older than an hour, and returns the number of the current one.
func (h *history) advanceLocked() int64 {
	now := historySteps + int64(time.Since(h.began)/StepTime)
	for ; h.next <= now+1; h.next++ {
		h.steps[h.next%historySteps] = Load{}
	}
	return now
}

func (h *history) stepLocked(n int64) *Load { return &h.steps[n%historySteps] }

// add adds a node's report.
func (h *history) add(t *report) {
	h.mu.Lock()
	defer h.mu.Unlock()
	now := h.advanceLocked()
	from := h.reporters[t.node]
	continues := from != nil && int64(t.newest) > from.last-from.stepOffset // not after a restart
	if from == nil {
		maps.DeleteFunc(h.reporters, func(_ sharding.NodeID, gone *reporter) bool { return gone.last < now-historySteps })
		from = &reporter{last: historySteps - 1}
		h.reporters[t.node] = from
	}
	newest := int64(t.newest) + from.stepOffset
	// The steps of two nodes begin at different times. Reports that are a little early or late must
	// not change which steps belong together.
	if newest < now-1 || newest > now+1 {
		if continues { // the steps that were added move, too, or they would be added again
			from.last = max(from.last, from.last+now-newest)
		}
		newest = now
		from.stepOffset = newest - int64(t.newest)
	}
	for i := len(t.steps) - 1; i >= 0; i-- {
		if n := newest - int64(i); n > from.last && n >= h.next-historySteps {
			h.stepLocked(n).add(&t.steps[i])
			h.keepLocked(t.node, n, &t.steps[i])
		}
	}
	from.last = max(from.last, newest)
}

// historySnapshot is a node's history, sent to a node that starts.
type historySnapshot struct {
	steps     []Load // newest first
	reporters []reporterSnapshot
}

// reporterSnapshot is a node whose steps are all included in a snapshot, up to its own step newest.
type reporterSnapshot struct {
	node   sharding.NodeID
	newest uint64
	ago    uint64 // position of that step in the snapshot
}

// snapshot returns this node's history, and when the newest step began.
func (h *history) snapshot() (p historySnapshot, began time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	newest := h.advanceLocked() + 1 // for nodes whose steps begin earlier
	began = time.Now().Add(StepTime - time.Since(h.began)%StepTime)
	known := 0
	for n := newest; n >= h.next-historySteps; n-- {
		p.steps = append(p.steps, *h.stepLocked(n))
		if h.stepLocked(n).Nodes > 0 {
			known = len(p.steps)
		}
	}
	p.steps = p.steps[:known]
	for node, t := range h.reporters {
		if ago := newest - t.last; ago < historySteps {
			p.reporters = append(p.reporters, reporterSnapshot{node: node, newest: uint64(t.last - t.stepOffset), ago: uint64(ago)})
		}
	}
	return p, began
}

// restore replaces the history of a node that has just started with the longer one of another
// node. Steps that are missing there will be reported again.
func (h *history) restore(p *historySnapshot) {
	mine, _ := h.snapshot()
	h.mu.Lock()
	defer h.mu.Unlock()
	newest := h.advanceLocked() + 1
	if newest > historySteps+reportSteps || len(p.steps) <= len(mine.steps) {
		return
	}
	clear(h.steps[:])
	for i := range p.steps {
		*h.stepLocked(newest - int64(i)) = p.steps[i]
	}
	clear(h.reporters)
	for _, t := range p.reporters {
		last := newest - int64(t.ago)
		h.reporters[t.node] = &reporter{last: last, stepOffset: last - int64(t.newest)}
	}
}

// Loads returns the load of the cluster during the last hour in steps of StepTime, newest first,
// and when the newest step ended. It omits steps that some nodes have not reported yet.
func (a *Agent) Loads() (steps []Load, ended time.Time) {
	p, began := a.history.snapshot()
	steps, ended = p.steps, began.Add(StepTime)
	const late = 3 // steps to omit, since the newest ones may still grow
	for skip := min(late, len(steps)-1); skip > 0 && (steps[0].Nodes == 0 || steps[0].Nodes < steps[skip].Nodes); skip-- {
		ended, steps = ended.Add(-StepTime), steps[1:]
	}
	return steps, ended
}

// reportLoad reports what this node serves to all nodes, including this one, until the node stops.
func (a *Agent) reportLoad() {
	r := report{node: a.cfg.Peers.Self().Name}
	var before Load
	for range wait.Every(a.ctx, StepTime) {
		served, err := a.cfg.Served()
		if err != nil {
			a.cfg.Logger.Debug("load not reported", "error", err)
			continue
		}
		r.newest++
		r.steps = append([]Load{served.since(&before)}, r.steps[:min(len(r.steps), reportSteps-1)]...)
		before = served
		a.history.add(&r)
		list := a.list.Load()
		if list == nil {
			continue
		}
		message := r.append(nil)
		for _, m := range a.others() {
			if err := list.SendBestEffort(&m.node, message); err != nil {
				a.cfg.Logger.Debug("gossip: load not sent", "peer", m.node.Name, "error", err)
			}
		}
	}
}
