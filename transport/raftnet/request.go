package raftnet

import (
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/transport"
)

// heartbeatSeq is the sequence number of all heartbeats, for whose answers nothing waits.
const heartbeatSeq = 0

// dispatch holds the parameters for sending a request.
type dispatch struct {
	queue   transport.Queue
	timeout time.Duration
	lazy    bool
	probe   bool // its entries are left out, so a success does not show that the follower takes any
	// complete receives the answer. It is called at most once, with the group's mu held, and must not block.
	complete func(c *request, answer any)
}

// request is a message to another server that waits for its answer.
type request struct {
	dispatch
	group  *Group
	seq    uint64
	target raft.ServerAddress
	kind   kind      // the kind of the request
	sent   time.Time // when Raft made the call, not when a frame was sent; by the monotonic clock
	term   uint64    // set for an AppendEntries
	prev   uint64    // index of the entry before those in the request
	last   uint64    // index of the last entry in the request; 0: none
}

func (f *failure) errorFrom(server raft.ServerAddress) error {
	return fmt.Errorf("raftnet: %s refused: %q", server, f.text)
}

// entryQueue returns the queue for the group's entries.
func (g *Group) entryQueue() transport.Queue {
	if g.net.cfg.Urgent(g.shard) {
		return transport.QueueControl
	}
	return transport.QueueData
}

// start registers a request and sends it.
func (g *Group) start(target raft.ServerAddress, msg any, d dispatch) (*request, error) {
	g.mu.Lock()
	if g.closed {
		g.mu.Unlock()
		return nil, raft.ErrTransportShutdown
	}
	c := g.register(target, msg, d)
	g.mu.Unlock()
	return c, c.send(msg)
}

// register adds a request. The caller holds mu.
func (g *Group) register(target raft.ServerAddress, msg any, d dispatch) *request {
	c := &request{dispatch: d, group: g, seq: g.net.seq.Add(1), target: target, kind: messageKind(msg), sent: time.Now()}
	if m, ok := msg.(*raft.AppendEntriesRequest); ok {
		c.term, c.prev = m.Term, m.PrevLogEntry
		g.noteAppend(m, c.sent)
		if len(m.Entries) > 0 {
			c.last = m.Entries[len(m.Entries)-1].Index
		}
	}
	g.pending[c.seq] = c
	return c
}

// send sends the message of a request. It encodes msg before it returns, so Raft may use msg again.
func (c *request) send(msg any) error {
	g := c.group
	node, ok := Node(c.target)
	if !ok {
		c.forget()
		return fmt.Errorf("raftnet: bad server address: got %q, want <node>@<%d hex digits>", c.target, storageDigits)
	}
	frame, head := g.net.encode(c.target, record{kind: c.kind, lazy: c.lazy, shard: g.shard, seq: c.seq}, msg)
	g.net.send(node, c.queue, outgoing{destination: c.target, frame: frame, head: head, lazy: c.lazy, expires: time.Now().Add(c.timeout)})
	return nil
}

// deliver passes an answer to its request. It ignores answers from a server, or of a kind, other than
// the expected one.
func (g *Group) deliver(src raft.ServerAddress, rec record, msg any) {
	now := time.Now()
	if c := g.answer(src, rec, msg, now); c != nil && c.last != 0 && rec.timed {
		g.net.noteTransit(src, now.Sub(c.sent)-rec.held)
	}
}

// answer completes a request, and returns it. It returns nil if none waits.
func (g *Group) answer(src raft.ServerAddress, rec record, msg any, now time.Time) *request {
	g.mu.Lock()
	defer g.mu.Unlock()
	f := g.follower(src)
	f.heard = now
	if rec.seq == heartbeatSeq {
		return nil
	}

	c := g.pending[rec.seq]
	if c == nil || c.target != src || (rec.kind != c.kind.answer() && rec.kind != kindFailure) {
		g.net.count.late.Add(1)
		return nil
	}
	g.noteAnswer(c, msg)
	delete(g.pending, rec.seq)

	if resp, ok := msg.(*raft.AppendEntriesResponse); ok && resp.Success && !c.probe {
		f.acknowledged = c.sent
	}
	if resp, ok := msg.(*raft.AppendEntriesResponse); ok && resp.Success && g.hasUnsynced(c.last) {
		g.held = append(g.held, heldAnswer{c, msg})
		return c
	}
	c.complete(c, msg)
	return c
}

// decodeAnswer copies an answer to resp, or returns an error if it is a refusal. T is the answer type of the request;
// deliver accepts no other.
func decodeAnswer[T any](c *request, answer any, resp *T) error {
	if f, refused := answer.(*failure); refused {
		return f.errorFrom(c.target)
	}
	*resp = *answer.(*T)
	return nil
}

func (c *request) errNoAnswer() error {
	return fmt.Errorf("raftnet: no answer from %s within %v", c.target, time.Since(c.sent).Round(time.Millisecond))
}

func (c *request) forget() {
	c.group.mu.Lock()
	defer c.group.mu.Unlock()
	delete(c.group.pending, c.seq)
}

// do sends one request and copies its answer to resp, which stays unchanged after an error.
func do[T any](g *Group, target raft.ServerAddress, msg any, d dispatch, resp *T) error {
	reply := make(chan any, 1)
	d.complete = func(_ *request, answer any) { reply <- answer }
	c, err := g.start(target, msg, d)
	if err != nil {
		return err
	}
	defer c.forget()

	timer := time.NewTimer(d.timeout)
	defer timer.Stop()
	for {
		select {
		case answer := <-reply:
			return decodeAnswer(c, answer, resp)
		case <-timer.C:
		case <-g.stop:
			return raft.ErrTransportShutdown
		}

		g.mu.Lock()
		left := c.timeLeft()
		g.mu.Unlock()
		if left <= 0 {
			return c.errNoAnswer()
		}
		timer.Reset(min(left, d.timeout))
	}
}
