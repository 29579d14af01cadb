package raftnet

import (
	"fmt"
	"time"

	"github.com/hashicorp/raft"
	"github.com/manykv/manykv/internal/seededbug"
	"github.com/manykv/manykv/transport"
)

// dispatch holds the parameters for sending a request.
type dispatch struct {
	lane    transport.Lane
	timeout time.Duration
	lazy    bool
	beats   chan beatAnswer // set for a heartbeat
}

// call is one request that waits for its answer.
type call struct {
	group   *Group
	seq     uint64
	target  raft.ServerAddress
	answer  kind
	sent    time.Time // when Raft made the call, not when a frame was sent; by the monotonic clock
	timeout time.Duration
	last    uint64   // index of the last entry in the request; 0: none
	reply   chan any // capacity 1: deliver never blocks

	// Set for a heartbeat, whose answer goes to beats instead of reply.
	beats chan beatAnswer
	term  uint64
}

// complete passes the answer on without blocking. The caller holds the group's mu.
func (c *call) complete(msg any) {
	if c.beats == nil {
		c.reply <- msg
		return
	}
	select {
	case <-c.beats: // an older answer
	default:
	}
	c.beats <- beatAnswer{c, msg}
}

func (f *failure) errorFrom(server raft.ServerAddress) error {
	return fmt.Errorf("raftnet: %s refused: %q", server, f.text)
}

// start registers a call and queues its request. msg is encoded before start
// returns, so raft may use it again.
func (g *Group) start(target raft.ServerAddress, msg any, d dispatch) (*call, error) {
	node, ok := Node(target)
	if !ok {
		return nil, fmt.Errorf("raftnet: bad server address: got %q, want <node>@<%d hex digits>", target, storageDigits)
	}
	k := messageKind(msg)
	c := &call{
		group: g, seq: g.net.seq.Add(1), target: target, answer: k.answer(),
		sent: time.Now(), timeout: d.timeout, reply: make(chan any, 1), beats: d.beats,
	}
	if m, ok := msg.(*raft.AppendEntriesRequest); ok {
		if c.term = m.Term; len(m.Entries) > 0 {
			c.last = m.Entries[len(m.Entries)-1].Index
		}
	}
	g.mu.Lock()
	if g.closed {
		g.mu.Unlock()
		return nil, raft.ErrTransportShutdown
	}
	g.calls[c.seq] = c
	g.mu.Unlock()
	frame, head := g.net.encode(target, record{kind: k, lazy: d.lazy, shard: g.shard, seq: c.seq}, msg)
	g.net.send(node, d.lane, outgoing{
		destination: target, frame: frame, head: head, lazy: d.lazy, expires: c.sent.Add(d.timeout),
	})
	return c, nil
}

// deliver passes an answer to its call. It ignores answers from a server, or of a kind, other than
// the expected one.
func (g *Group) deliver(src raft.ServerAddress, k kind, seq uint64, msg any) {
	g.mu.Lock()
	c := g.calls[seq]
	if c == nil || c.target != src || (k != c.answer && k != kindFailure) {
		g.mu.Unlock()
		g.net.count.late.Add(1)
		return
	}
	delete(g.calls, seq)
	defer g.mu.Unlock()
	if resp, ok := msg.(*raft.AppendEntriesResponse); ok && resp.Success && g.hasUnsynced(c.last) && !seededbug.On(seededbug.AnswerTooEarly) {
		g.held = append(g.held, heldAnswer{c, msg})
		return
	}
	c.complete(msg)
}

// wait returns the answer, or why there is none. cancel is closed with the pipeline; it is nil for
// other calls.
func (c *call) wait(cancel <-chan struct{}) (any, error) {
	defer c.forget()
	timer := time.NewTimer(time.Until(c.sent.Add(c.timeout)))
	defer timer.Stop()
	select {
	case msg := <-c.reply:
		// The clock decides, not the selected case: after a pause of the whole process, both the
		// timer and an old answer are ready.
		if age := time.Since(c.sent); age > c.timeout {
			c.group.net.count.late.Add(1)
			return nil, fmt.Errorf("raftnet: answer from %s is %v old, want at most %v", c.target, age, c.timeout)
		}
		if f, refused := msg.(*failure); refused {
			return nil, f.errorFrom(c.target)
		}
		return msg, nil
	case <-timer.C:
		return nil, fmt.Errorf("raftnet: no answer from %s within %v", c.target, c.timeout)
	case <-cancel:
		return nil, raft.ErrPipelineShutdown
	case <-c.group.stop:
		return nil, raft.ErrTransportShutdown
	}
}

func (c *call) forget() {
	c.group.mu.Lock()
	defer c.group.mu.Unlock()
	delete(c.group.calls, c.seq)
}

// do makes one call and copies its answer to resp, which stays unchanged after an error. T is the
// answer type of msg; deliver accepts no other.
func do[T any](g *Group, target raft.ServerAddress, msg any, d dispatch, resp *T) error {
	c, err := g.start(target, msg, d)
	if err != nil {
		return err
	}
	answer, err := c.wait(nil)
	if err != nil {
		return err
	}
	*resp = *answer.(*T)
	return nil
}
