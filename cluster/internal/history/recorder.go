package history

import (
	"bytes"
	"context"
	"log/slog"
	"maps"
	"sync"
	"time"

	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/sharding"
)

const (
	// StepTime is short enough to show a failover, and long enough to make the cost of reporting
	// negligible.
	StepTime = 5 * time.Second
	// DurationBuckets is the number of buckets for durations, without the last one, which has no
	// upper bound.
	DurationBuckets = 18
	// maxSteps is the number of steps in an hour.
	maxSteps = 720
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

// Recorder records the load of the cluster in steps, which are numbered by this node's monotonic
// clock.
type Recorder struct {
	step  time.Duration // StepTime, unless a test has scaled it
	began time.Time     // beginning of step maxSteps; earlier steps were over when this process started

	mu        sync.Mutex // guards the fields below
	steps     [maxSteps]Load
	next      int64 // steps[n%maxSteps] is step n, for the maxSteps numbers below this one
	reporters map[sharding.NodeID]*reporter
	byNode    map[sharding.NodeID][]nodeStep // oldest first; never empty
	// onlyTotals is set while steps reaches further back than byNode, because it was restored without it.
	onlyTotals bool
}

// reporter is a node that reports its load.
type reporter struct {
	stepOffset int64 // from its step numbers to ours
	last       int64 // its newest step that was added, by our number
}

// NewRecorder returns a recorder whose first step begins now.
func NewRecorder() *Recorder {
	return &Recorder{
		step: StepTime, began: time.Now(), next: maxSteps,
		reporters: make(map[sharding.NodeID]*reporter), byNode: make(map[sharding.NodeID][]nodeStep),
	}
}

// Step returns the length of a step.
func (h *Recorder) Step() time.Duration { return h.step }

// advanceLocked removes steps that are older than an hour, and returns the number of the current one.
func (h *Recorder) advanceLocked() int64 {
	now := maxSteps + int64(time.Since(h.began)/h.step)
	for ; h.next <= now+1; h.next++ {
		h.steps[h.next%maxSteps] = Load{}
	}
	return now
}

func (h *Recorder) stepLocked(n int64) *Load { return &h.steps[n%maxSteps] }

// add adds a node's report.
func (h *Recorder) add(t *report) {
	h.mu.Lock()
	defer h.mu.Unlock()
	now := h.advanceLocked()
	from := h.reporters[t.node]
	continues := from != nil && int64(t.newest) > from.last-from.stepOffset // not after a restart
	if from == nil {
		maps.DeleteFunc(h.reporters, func(_ sharding.NodeID, gone *reporter) bool { return gone.last < now-maxSteps })
		from = &reporter{last: maxSteps - 1}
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
		if n := newest - int64(i); n > from.last && n >= h.next-maxSteps {
			h.stepLocked(n).add(&t.steps[i])
			h.keepLocked(t.node, n, &t.steps[i])
		}
	}
	from.last = max(from.last, newest)
}

// snapshot is a node's history, sent to a node that starts.
type snapshot struct {
	steps     []Load // newest first
	reporters []reporterSnapshot
	nodes     []nodeSnapshot // only in the answer to a Request
}

// reporterSnapshot is a node whose steps are all included in a snapshot, up to its own step newest.
type reporterSnapshot struct {
	node   sharding.NodeID
	newest uint64
	ago    uint64 // position of that step in the snapshot
}

// snapshot returns this node's history, and when the newest step began.
func (h *Recorder) snapshot() (p snapshot, began time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.snapshotLocked()
}

func (h *Recorder) snapshotLocked() (p snapshot, began time.Time) {
	newest := h.advanceLocked() + 1 // for nodes whose steps begin earlier
	began = time.Now().Add(h.step - time.Since(h.began)%h.step)
	known := 0
	for n := newest; n >= h.next-maxSteps; n-- {
		if h.stepLocked(n).Nodes > 0 {
			known = int(newest-n) + 1
		}
	}
	for n := newest; len(p.steps) < known; n-- {
		p.steps = append(p.steps, *h.stepLocked(n))
	}
	for node, t := range h.reporters {
		if ago := newest - t.last; ago < maxSteps {
			p.reporters = append(p.reporters, reporterSnapshot{node: node, newest: uint64(t.last - t.stepOffset), ago: uint64(ago)})
		}
	}
	return p, began
}

// justStartedLocked reports whether the next reports still repeat all steps since this node's start.
func (h *Recorder) justStartedLocked() bool { return h.advanceLocked() < maxSteps+reportSteps }

// restore replaces the history of a node that has just started with the longer one of another
// node. Steps that are missing there will be reported again.
func (h *Recorder) restore(p *snapshot) {
	h.mu.Lock()
	defer h.mu.Unlock()
	mine, _ := h.snapshotLocked()
	longer := len(p.steps) > len(mine.steps)
	// The same history can be a step shorter on another node, whose steps begin at other times.
	completes := h.onlyTotals && len(p.nodes) > 0 && len(p.steps) >= len(mine.steps)-1
	if !h.justStartedLocked() || !longer && !completes {
		return
	}

	newest := h.next - 1
	h.onlyTotals = len(p.nodes) == 0
	if !h.onlyTotals {
		h.restoreNodesLocked(p.nodes, newest)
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

// Loads returns the load of the cluster during the last hour in steps, newest first,
// and when the newest step ended. It omits steps that some nodes have not reported yet.
func (h *Recorder) Loads() (steps []Load, ended time.Time) {
	p, began := h.snapshot()
	steps, ended = p.steps, began.Add(h.step)
	const late = 3 // steps to omit, since the newest ones may still grow
	for skip := min(late, len(steps)-1); skip > 0 && (steps[0].Nodes == 0 || steps[0].Nodes < steps[skip].Nodes); skip-- {
		ended, steps = ended.Add(-h.step), steps[1:]
	}
	return steps, ended
}

// Meter measures the load of this node.
type Meter interface {
	// Served returns the totals since the node started.
	Served() (Load, error)
}

// Report records what a node serves, and passes a message for the other nodes to send after each step,
// until ctx ends.
func (h *Recorder) Report(ctx context.Context, node sharding.NodeID, meter Meter, send func(message []byte), logger *slog.Logger) {
	r := report{node: node}
	var before Load
	for range wait.Every(ctx, h.step) {
		total, err := meter.Served()
		if err != nil {
			logger.Debug("load not reported", "error", err)
			continue
		}
		r.newest++
		r.steps = append([]Load{total.since(&before)}, r.steps[:min(len(r.steps), reportSteps-1)]...)
		before = total
		h.add(&r)
		send(r.append(nil))
	}
}

// Receive handles a message from another node's Report, Request or Answer. For a request, it returns the node that is
// waiting for the answer.
func (h *Recorder) Receive(message []byte) (asker sharding.NodeID, err error) {
	if body, ok := bytes.CutPrefix(message, []byte{requestMark}); ok {
		return decodeRequest(body)
	}
	if body, ok := bytes.CutPrefix(message, []byte{answerMark}); ok {
		p, err := decodeAnswer(body)
		if err == nil {
			h.restore(&p)
		}
		return "", err
	}

	r, err := decodeReport(message)
	if err == nil {
		h.add(&r)
	}
	return "", err
}

// Export encodes the history of the cluster, for a node that starts.
func (h *Recorder) Export() []byte {
	s, _ := h.snapshot()
	return s.append(nil)
}

// Import takes over what another node has exported, if this node has just started and knows less.
func (h *Recorder) Import(exported []byte) error {
	s, err := decodeSnapshot(exported)
	if err != nil {
		return err
	}
	h.restore(&s)
	return nil
}
