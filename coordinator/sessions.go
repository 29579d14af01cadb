package coordinator

import (
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/manykv/manykv/internal/codec"
)

const (
	// roomyCalls is how far the newest call of a session may be ahead of its oldest open one before
	// new calls use another session. The remaining numbers are for callers that have already chosen
	// the session.
	roomyCalls = codec.MaxOpenCalls / 2
	// maxSessions limits what the shards remember of a gateway or client. It is enough for 10,000
	// writes a second while one of them waits for 10 s. Each call that is held for a Retry may
	// block a session, and so allows one more.
	maxSessions = 200
)

// Sessions sends the writes of a client, or of all clients of a gateway. Shards remember only a
// limited number of calls after the oldest open one, so in a single Session a write that waits for
// an unavailable shard, or for a Retry, would soon block all others. Sessions lets those continue
// in another Session. It is safe for concurrent use.
type Sessions struct {
	writes
	retryable retryable

	mu      sync.Mutex // guards the fields below; locked before retryable.mu
	all     []*Session
	current int
	cleared int // the session in which chooseWithoutWaiting closes calls next
}

// NewSessions returns sessions of writes through c.
func (c *Coordinator) NewSessions() *Sessions { return newSessions(c) }

// NewSessions returns sessions of writes through the node.
func (t *Through) NewSessions() *Sessions { return newSessions(t) }

func newSessions(via callRoute) *Sessions {
	p := &Sessions{}
	p.writes = writes{via, p.choose}
	p.add()
	return p
}

// add opens another session. The caller holds mu.
func (p *Sessions) add() {
	s := newSession(p.path, &p.retryable)
	s.next = p.choose
	if len(p.all) > 0 {
		s.clientID, s.ordinal = p.all[0].clientID, uint64(len(p.all))
	}
	p.all = append(p.all, s)
}

// choose returns the session for a new call.
func (p *Sessions) choose() *Session {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.all[p.current].hasRoom() {
		p.current = slices.IndexFunc(p.all, (*Session).hasRoom)
	}
	if p.current < 0 {
		p.current = p.addOrShare()
	}
	return p.all[p.current]
}

// addOrShare returns the index of a new session or, at the limit, of one that has room again when
// its calls in progress end. The caller holds mu.
func (p *Sessions) addOrShare() int {
	p.retryable.mu.Lock()
	defer p.retryable.mu.Unlock()
	if len(p.all) < maxSessions+len(p.retryable.held) {
		p.add()
		return len(p.all) - 1
	}
	// There are more sessions than held calls, so the search succeeds.
	return slices.IndexFunc(p.all, func(s *Session) bool {
		return !slices.Contains(s.held, s.open[s.lowest])
	})
}

// chooseWithoutWaiting returns a session for a call that may stay open for minutes. If none has room, the sessions take
// turns closing their oldest calls. Shards then refuse copies of those calls, so their outcomes remain unknown.
func (p *Sessions) chooseWithoutWaiting() *Session {
	s := p.choose()
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.all) < maxSessions || s.hasRoom() || slices.ContainsFunc(p.all, (*Session).hasRoom) {
		return s
	}
	p.current, p.cleared = p.cleared, (p.cleared+1)%len(p.all)
	s = p.all[p.current]
	s.mu.Lock()
	defer s.mu.Unlock()
	for s.lowest+roomyCalls/2 <= s.last || s.openResults() >= maxOpenResults {
		s.release(s.open[s.lowest])
	}
	return s
}

// hasRoom reports whether many more calls may begin before the oldest open one has to end.
func (s *Session) hasRoom() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.last < s.lowest+roomyCalls && s.openResults() < maxOpenResults
}

// Retry is Session.Retry, for the writes of all sessions.
func (p *Sessions) Retry(ctx context.Context, failed error) (value int64, err error) {
	return p.next().Retry(ctx, failed)
}

// Began reports whether failed is the error of a write that these sessions have kept for Retry.
func (p *Sessions) Began(failed error) bool {
	held, ok := errors.AsType[*heldError](failed)
	return ok && held.session.retryable == &p.retryable
}
