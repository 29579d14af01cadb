package raftnet

import (
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// A leader that a majority has confirmed may answer reads without asking again as long as no other
// leader can be elected (a lease). So a replica may promise to take part in no election for
// PromiseTime. Raft does not know about promises: until they end, this package withholds requests
// from Raft that begin or decide an election, and delays Raft's own requests for votes.
//
// Why no other leader is elected meanwhile: a new leader needs the vote of a replica that has
// promised. It cannot get the vote of another such replica, whose Raft does not see the request. It
// may vote for itself, but it raises its term before it asks for other votes. Then either its
// requests are delayed here, or its term was already higher when it made the promise, which is why
// the caller of Promise checks the term afterwards.

// PromiseTime is how long a promise lasts. It is shorter than the silence after which followers
// stand for election, so that it does not delay elections when a leader vanishes.
const PromiseTime = 500 * time.Millisecond

// maxKept limits the requests that wait for the end of a promise: each candidate repeats one a few times.
const maxKept = 64

// promise is a replica's latest promise.
type promise struct {
	mu       sync.Mutex
	until    time.Time // by the monotonic clock: if the system is suspended, the promise lasts longer, never shorter
	electing bool      // Raft has an election request that it has not answered yet
	kept     int       // number of waiting requests
}

// left returns the remaining time of the promise. The caller holds mu.
func (p *promise) left() time.Duration { return time.Until(p.until) }

// Promise makes the replica take part in no election for PromiseTime. It returns false, and
// promises nothing, while Raft handles an election request, or if the replica is about to give up its leader.
// The promise counts only if the replica's term, read afterwards, is that of the leader. Every replica begins
// with a promise, because it may have made one before it was closed.
func (g *Group) Promise() bool {
	if g.leaderIsFading() {
		return false
	}

	g.promise.mu.Lock()
	defer g.promise.mu.Unlock()
	if g.promise.electing {
		return false
	}
	g.promise.until = time.Now().Add(PromiseTime)
	return true
}

// Promised returns how long the replica will still take part in no election.
func (g *Group) Promised() time.Duration {
	g.promise.mu.Lock()
	defer g.promise.mu.Unlock()
	return max(0, g.promise.left())
}

// mayElect reports whether Raft may get an election request now; if so, elected must follow.
// Otherwise the request is queued again when the promise has ended.
func (g *Group) mayElect(in incoming) bool {
	l := g.local.Load()
	alone := l != nil && slices.Equal(l.voters(), []raft.ServerAddress{g.net.cfg.Self}) // no other leader counts on it

	p := &g.promise
	p.mu.Lock()
	defer p.mu.Unlock()
	d := p.left()
	if d <= 0 || alone {
		p.electing = true
		return true
	}
	if p.kept == maxKept {
		g.net.count.inboxFull.Add(1)
		return false
	}
	p.kept++
	g.work.Go(func() { // serve, which runs this, is in the group, so the group cannot grow from zero
		g.sleep(d)
		p.mu.Lock()
		p.kept--
		p.mu.Unlock()
		g.accept(in)
	})
	return false
}

// elected records that Raft has answered an election request.
func (g *Group) elected() {
	g.promise.mu.Lock()
	defer g.promise.mu.Unlock()
	g.promise.electing = false
}

// awaitPromise waits until no promise prevents this replica from asking for votes, or stop is closed.
func (g *Group) awaitPromise(stop <-chan struct{}) error {
	for d := g.Promised(); d > 0; d = g.Promised() {
		select {
		case <-time.After(d):
		case <-stop:
			return errNotNeeded
		case <-g.stop:
			return raft.ErrTransportShutdown
		}
	}
	return nil
}

// sleep waits for d. It returns false if the group ends first.
func (g *Group) sleep(d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-g.stop:
		return false
	}
}
