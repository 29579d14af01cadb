package raftnet

import (
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/transport"
)

// dispatch holds the parameters for sending a request.
type dispatch struct {
	queue   transport.Queue
	timeout time.Duration
	lazy    bool
	beat    bool // the request is a heartbeat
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
	g.net.send(node, c.queue, outgoing{destination: c.target, frame: frame, head: head, lazy: c.lazy, expires: c.sent.Add(c.timeout)})
	return nil
}

// deliver passes an answer to its request. It ignores answers from a server, or of a kind, other than
// the expected one.
func (g *Group) deliver(src raft.ServerAddress, k kind, seq uint64, msg any) {
	g.mu.Lock()
	c := g.pending[seq]
	if c == nil || c.target != src || (k != c.kind.answer() && k != kindFailure) {
		g.mu.Unlock()
		g.net.count.late.Add(1)
		return
	}
	g.noteAnswer(c, msg)
	delete(g.pending, seq)
	defer g.mu.Unlock()
	if resp, ok := msg.(*raft.AppendEntriesResponse); ok && resp.Success && !c.beat && !c.probe {
		g.follower(src).acknowledged = c.sent
	}
	if resp, ok := msg.(*raft.AppendEntriesResponse); ok && resp.Success && g.hasUnsynced(c.last) {
		g.held = append(g.held, heldAnswer{c, msg})
		return
	}
	c.complete(c, msg)
}

// check returns an answer, or an error if it is a refusal or has come too late. The clock decides, not a
// timer: after a pause of the whole process, both the timer and an old answer are ready.
func (c *request) check(msg any) (any, error) {
	if age := time.Since(c.sent); age > c.timeout {
		c.group.net.count.late.Add(1)
		return nil, fmt.Errorf("raftnet: answer from %s is %v old, want at most %v", c.target, age, c.timeout)
	}
	if f, refused := msg.(*failure); refused {
		return nil, f.errorFrom(c.target)
	}
	return msg, nil
}

func (c *request) forget() {
	c.group.mu.Lock()
	defer c.group.mu.Unlock()
	delete(c.group.pending, c.seq)
}

// do sends one request and copies its answer to resp, which stays unchanged after an error. T is the
// answer type of msg; deliver accepts no other.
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
	select {
	case answer := <-reply:
		if answer, err = c.check(answer); err == nil {
			*resp = *answer.(*T)
		}
		return err
	case <-timer.C:
		return fmt.Errorf("raftnet: no answer from %s within %v", target, d.timeout)
	case <-g.stop:
		return raft.ErrTransportShutdown
	}
}
