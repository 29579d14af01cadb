package raftnet

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/internal/signal"
	"github.com/manykv/manykv/transport"
)

// pipeline sends AppendEntries to one server without waiting for each answer, but with only few of
// them unanswered at a time: see full.
//
// All its messages use the data lane, even those without entries. In another lane one could arrive
// before the entries that it follows, and the follower would refuse it, which ends the pipeline.
//
// An AppendEntries above maxAppendBytes is sent as several consecutive messages, and answered by
// the last answer or the first refusal. It is not shortened as in Group.AppendEntries, although
// Raft would continue after the last entry sent (pipelineSend reads args.Entries after the call):
// pipelineReplicate sends only once per trigger, so the rest of a burst would wait for
// CommitTimeout after every MiB.
type pipeline struct {
	group  *Group
	target raft.ServerAddress
	sent   chan flight            // in order; its capacity is maxInFlight, so sending never blocks
	done   chan raft.AppendFuture // unbuffered: Raft takes answers in order
	closed chan struct{}          // closed by Close
	broken chan struct{}          // closed by collect when nothing more may be sent
	ended  chan struct{}          // closed when collect has returned
	once   sync.Once              // guards closed

	answered   signal.Flag  // capacity 1: raised when there are fewer unanswered messages
	unanswered atomic.Int64 // number of unanswered messages
	bytes      atomic.Int64 // size of their entries
	soonest    atomic.Int64 // the shortest response time; 0: no answer yet
}

// flight is one unanswered message and the future to which its answer belongs.
type flight struct {
	call   *call
	future *future
	bytes  int64
	last   bool // the last message of its future
}

func newPipeline(g *Group, target raft.ServerAddress) *pipeline {
	return &pipeline{
		group:    g,
		target:   target,
		sent:     make(chan flight, maxInFlight),
		done:     make(chan raft.AppendFuture),
		closed:   make(chan struct{}),
		broken:   make(chan struct{}),
		ended:    make(chan struct{}),
		answered: signal.NewFlag(),
	}
}

// AppendEntries sends args and returns the future of its answer. It blocks
// while the pipeline is full.
func (p *pipeline) AppendEntries(args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	withholdRemoval(p.target, args)
	f := &future{start: time.Now(), args: args, resp: resp, ready: make(chan struct{})}
	part := *args
	rest := args.Entries
	for first := true; first || len(rest) > 0; first = false {
		n := fitting(rest)
		if first && n < len(rest) {
			p.group.net.count.shortened.Add(1)
		}
		part.Entries, rest = rest[:n], rest[n:]
		if err := p.send(&part, f, len(rest) == 0); err != nil {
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
func (p *pipeline) full(bytes int64) bool {
	n := p.unanswered.Load()
	if n < nearInFlight {
		return false
	}
	return n >= min(nearInFlight+p.soonest.Load()/int64(inFlightEvery), maxInFlight) || p.bytes.Load()+bytes > maxAppendBytes
}

// send sends one message of f when there is room for it.
func (p *pipeline) send(part *raft.AppendEntriesRequest, f *future, last bool) error {
	fl := flight{future: f, last: last}
	for _, e := range part.Entries {
		fl.bytes += int64(len(e.Data) + len(e.Extensions))
	}
	for p.full(fl.bytes) {
		select {
		case <-p.answered:
		case <-p.broken:
			return raft.ErrPipelineShutdown
		}
	}
	d := dispatch{lane: transport.LaneData, timeout: appendTimeout, lazy: p.group.lazy(p.target, part)}
	var err error
	if fl.call, err = p.group.start(p.target, part, d); err != nil {
		return err
	}
	p.unanswered.Add(1)
	p.bytes.Add(fl.bytes)
	p.sent <- fl
	// collect closes broken before it fails the sent messages, so if broken is not closed here,
	// collect will still see this one.
	select {
	case <-p.broken:
		fl.call.forget()
		return raft.ErrPipelineShutdown
	default:
		return nil
	}
}

// collect waits for the answers in order. It ends with the pipeline, or with the first answer that
// is not a success: Raft then stops reading and returns to single calls.
func (p *pipeline) collect() {
	defer close(p.ended)
	defer p.abandon()
	for {
		select {
		case fl := <-p.sent:
			if !p.answer(fl) {
				return
			}
		case <-p.closed:
			return
		case <-p.group.stop:
			return
		}
	}
}

// answer waits for one answer, and passes its future to Raft when that is complete.
func (p *pipeline) answer(fl flight) (ok bool) {
	msg, err := fl.call.wait(p.closed)
	var resp raft.AppendEntriesResponse
	if err == nil {
		resp = *msg.(*raft.AppendEntriesResponse)
	}
	if !resp.Success {
		close(p.broken)
	}
	if took := int64(time.Since(fl.call.sent)); err == nil && fl.bytes > 0 { // messages without entries may be lazy
		if soonest := p.soonest.Load(); soonest == 0 || took < soonest {
			p.soonest.Store(took)
		}
	}
	p.unanswered.Add(-1)
	p.bytes.Add(-fl.bytes)
	p.answered.Raise()
	if resp.Success && !fl.last {
		return true
	}
	fl.future.complete(resp, err)
	select {
	case p.done <- fl.future:
	case <-p.closed:
	case <-p.group.stop:
	}
	return resp.Success
}

// abandon fails all unanswered messages when collect ends, so that nothing waits for a future that
// no answer will complete.
func (p *pipeline) abandon() {
	select {
	case <-p.broken:
	default:
		close(p.broken)
	}
	for {
		select {
		case fl := <-p.sent:
			fl.call.forget()
			fl.future.complete(raft.AppendEntriesResponse{}, raft.ErrPipelineShutdown)
		default:
			return
		}
	}
}

// Consumer returns the channel from which Raft takes answered futures, in order.
func (p *pipeline) Consumer() <-chan raft.AppendFuture { return p.done }

// Close fails unanswered messages and waits for the pipeline's goroutine.
func (p *pipeline) Close() error {
	p.once.Do(func() { close(p.closed) })
	<-p.ended
	return nil
}

// future is the answer to one AppendEntries of a pipeline.
type future struct {
	start time.Time
	args  *raft.AppendEntriesRequest
	resp  *raft.AppendEntriesResponse
	err   error         // set before ready is closed
	ready chan struct{} // closed by complete
}

// complete is called by the pipeline's collect goroutine. If several messages share a future, only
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
