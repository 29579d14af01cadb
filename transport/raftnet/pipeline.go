package raftnet

import (
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/internal/distance"
)

// appendPipeline is a raft.AppendPipeline. It sends AppendEntries to one server without waiting for each answer, but with only few of
// them unanswered at a time: see full.
//
// All its messages use the same queue, even those without entries. In another queue one could arrive
// before the entries that it follows, and the follower would refuse it, which ends the pipeline.
//
// An AppendEntries above maxAppendBytes is sent as several consecutive messages, and answered by
// the last answer or the first refusal. It is not shortened as in Group.AppendEntries, although
// Raft would continue after the last entry sent (pipelineSend reads args.Entries after the call):
// pipelineReplicate sends only once per trigger, so the rest of a burst would wait for
// CommitTimeout after every MiB. For the same reason it also sends what follows in the log (backlog.go).
//
// A pipeline has no goroutine: whoever receives an answer passes it to Raft.
type appendPipeline struct {
	group  *Group
	target raft.ServerAddress
	done   chan raft.AppendFuture // answered futures, in order; send makes sure that they fit

	// The group's mu guards the fields below, and its changed signals that there may be room.
	flights         []*flight       // the unanswered messages, in order
	bytes           int             // size of their entries, unless a window counts them
	minResponseTime time.Duration   // the shortest response time; 0: no answer yet
	late            []time.Duration // the last response times, while they exceed it by lateBy
	remeasure       bool            // the next message with entries waits for the earlier ones, and replaces minResponseTime
	timer           *time.Timer     // calls expire; nil if it is not running
	broken          bool            // nothing more may be sent
}

// flight is one message and the future to which its answer belongs.
type flight struct {
	*request
	future   *future
	grant    *grant // its room in a window, or nil
	bytes    int    // 0 if it has a grant
	last     bool   // the last message of its future
	measures bool   // its response time replaces minResponseTime
	answer   any    // nil until it has arrived
}

// AppendEntriesPipeline starts a pipeline to target.
func (g *Group) AppendEntriesPipeline(_ raft.ServerID, target raft.ServerAddress) (raft.AppendPipeline, error) {
	p, err := g.openPipeline(target)
	if err != nil {
		return nil, err
	}
	return p, nil
}

func (g *Group) openPipeline(target raft.ServerAddress) (*appendPipeline, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.closed {
		return nil, raft.ErrTransportShutdown
	}
	p := &appendPipeline{group: g, target: target, done: make(chan raft.AppendFuture, 2*maxInFlight)}
	g.pipelines[p] = true
	return p, nil
}

// AppendEntries sends args and returns the future of its answer. It blocks
// while the pipeline is full.
func (p *appendPipeline) AppendEntries(args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	withholdRemoval(p.target, args)
	if b := p.group.backlogOf(p.target, args, maxAppendBytes); b != nil {
		return p.drain(b, args)
	}
	f := newFuture(args, resp)
	part := *args
	rest := args.Entries
	for first := true; first || len(rest) > 0; first = false {
		n := fitting(rest, maxAppendBytes)
		if first && n < len(rest) {
			p.group.net.count.shortened.Add(1)
		}
		part.Entries, rest = rest[:n], rest[n:]
		if err := p.send(&part, &flight{future: f, last: len(rest) == 0}); err != nil {
			return nil, err
		}
		if n > 0 {
			last := part.Entries[n-1]
			part.PrevLogEntry, part.PrevLogTerm = last.Index, last.Term
		}
	}
	return f, nil
}

// full reports whether another message with so many bytes of entries must wait for an answer. If
// the other server is nearby, a third message would only queue behind the syncs of two. If it is
// far away, a limit of two would make every write wait for answers in transit, so one more is
// allowed for each inFlightEvery, unless the messages are large.
func (p *appendPipeline) full(bytes int) bool {
	if p.remeasure && bytes > 0 && p.bytes > 0 {
		return true
	}
	n := len(p.flights)
	if n < nearInFlight {
		return false
	}
	return n >= min(nearInFlight+int(p.minResponseTime/inFlightEvery), maxInFlight) || p.bytes+bytes > maxAppendBytes
}

// awaitRoom waits until the pipeline takes another message whose bytes a window counts, or has ended.
func (p *appendPipeline) awaitRoom() {
	p.group.mu.Lock()
	defer p.group.mu.Unlock()
	for !p.broken && p.full(0) {
		p.group.changed.Wait()
	}
}

// send sends one message when there is room for it.
func (p *appendPipeline) send(part *raft.AppendEntriesRequest, fl *flight) error {
	g := p.group
	if fl.grant == nil {
		fl.bytes = payloadSize(part.Entries)
	}
	d := dispatch{queue: g.entryQueue(), timeout: appendTimeout, lazy: g.lazy(p.target, part)}
	d.complete = func(_ *request, answer any) {
		fl.answer = answer
		p.advance()
	}
	g.mu.Lock()
	for !p.broken && p.full(fl.bytes) {
		g.changed.Wait()
	}
	if len(p.done)+len(p.flights) >= cap(p.done) { // Raft has stopped reading
		p.fail(raft.ErrPipelineShutdown)
	}
	if p.broken {
		g.mu.Unlock()
		fl.grant.release(false)
		return raft.ErrPipelineShutdown
	}
	if p.remeasure && fl.bytes > 0 {
		fl.measures, p.remeasure = true, false
	}
	fl.request = g.register(p.target, part, d)
	p.flights, p.bytes = append(p.flights, fl), p.bytes+fl.bytes
	if p.timer == nil {
		p.timer = time.AfterFunc(appendTimeout, p.expire)
	}
	g.mu.Unlock()
	return fl.send(part)
}

// advance passes the answers that have arrived to Raft, in order. The first one that is not a success ends the
// pipeline: Raft then stops reading and returns to single requests. The caller holds the group's mu.
func (p *appendPipeline) advance() {
	for len(p.flights) > 0 && p.flights[0].answer != nil {
		fl := p.flights[0]
		var resp raft.AppendEntriesResponse
		if err := decodeAnswer(fl.request, fl.answer, &resp); err != nil {
			p.fail(err)
			return
		}
		if fl.bytes > 0 || fl.grant != nil { // other messages may be lazy
			p.noteResponseTime(fl)
		}
		p.flights, p.bytes = slices.Delete(p.flights, 0, 1), p.bytes-fl.bytes
		fl.grant.release(resp.Success)
		if fl.last || !resp.Success {
			fl.future.complete(resp, nil)
			p.done <- fl.future
		}
		if !resp.Success {
			p.abandon()
		}
		p.group.changed.Broadcast()
	}
}

// noteResponseTime updates minResponseTime after an answer. Late answers that vary are due to load. Steady ones mean that
// the route has become longer, or that messages queue at the follower's disk, where more of them would only wait longer.
// So only a message that travels behind no other may raise it. The caller holds the group's mu.
func (p *appendPipeline) noteResponseTime(fl *flight) {
	took := time.Since(fl.sent)
	if fl.measures || p.minResponseTime == 0 || took < p.minResponseTime {
		p.minResponseTime = took
	}
	if took < p.minResponseTime+lateBy || fl.grant != nil { // a backlog queues on purpose
		p.late = p.late[:0]
		return
	}
	p.late = append(p.late, took)
	if len(p.late) == lateAnswers {
		_, p.remeasure = distance.Of(p.late)
		p.late = p.late[:0]
	}
}

// expire ends the pipeline if the oldest message has had no answer in time.
func (p *appendPipeline) expire() {
	p.group.mu.Lock()
	defer p.group.mu.Unlock()
	if len(p.flights) == 0 {
		p.timer = nil
	} else if left := p.flights[0].timeLeft(); left > 0 {
		p.timer.Reset(min(left, appendTimeout))
	} else {
		p.fail(p.flights[0].errNoAnswer())
	}
}

// fail ends the pipeline, and passes err to Raft as the answer to the oldest message. The caller holds the group's mu.
func (p *appendPipeline) fail(err error) {
	if len(p.flights) > 0 {
		p.flights[0].future.complete(raft.AppendEntriesResponse{}, err)
		p.done <- p.flights[0].future
	}
	p.abandon()
}

// abandon ends the pipeline and fails its unanswered messages, so that nothing waits for a future that
// no answer will complete. The caller holds the group's mu.
func (p *appendPipeline) abandon() {
	for _, fl := range p.flights {
		delete(p.group.pending, fl.seq)
		fl.grant.release(false)
		fl.future.complete(raft.AppendEntriesResponse{}, raft.ErrPipelineShutdown)
	}
	if p.timer != nil {
		p.timer.Stop()
	}
	p.flights, p.broken = nil, true
	delete(p.group.pipelines, p)
	p.group.changed.Broadcast()
}

// Consumer returns the channel from which Raft takes answered futures, in order.
func (p *appendPipeline) Consumer() <-chan raft.AppendFuture { return p.done }

// Close fails unanswered messages.
func (p *appendPipeline) Close() error {
	p.end()
	return nil
}

func (p *appendPipeline) end() {
	p.group.mu.Lock()
	defer p.group.mu.Unlock()
	p.abandon()
}

// future is the answer to one AppendEntries of a pipeline.
type future struct {
	start time.Time
	args  *raft.AppendEntriesRequest
	resp  *raft.AppendEntriesResponse
	err   error         // set before ready is closed
	ready chan struct{} // closed by complete
}

func newFuture(args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) *future {
	return &future{start: time.Now(), args: args, resp: resp, ready: make(chan struct{})}
}

// complete is called with the group's mu held. If several messages share a future, only
// the first call counts.
func (f *future) complete(resp raft.AppendEntriesResponse, err error) {
	select {
	case <-f.ready:
	default:
		*f.resp, f.err = resp, err
		close(f.ready)
	}
}

// Error waits for the answer.
func (f *future) Error() error {
	<-f.ready
	return f.err
}

// Start returns when Raft made the call.
func (f *future) Start() time.Time { return f.start }

// Request returns Raft's request.
func (f *future) Request() *raft.AppendEntriesRequest { return f.args }

// Response returns the answer. It is zero if there is none: Raft does not check Error before it
// reads the answer (pipelineDecode in replication.go, v1.7.3).
func (f *future) Response() *raft.AppendEntriesResponse { return f.resp }
