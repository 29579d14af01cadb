package raftnet

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// The backlogs of all shards share one window per peer, because they share its queue, link and disk with
// current writes. A fixed size would either leave a long link idle, or queue seconds of entries on a slow one.
// So each answer gives a rate, the bytes in flight divided by the response time, and the window is what that
// rate delivers in twice the shortest response time. It doubles with each round trip until a queue forms.

const (
	// minWindowBytes is the first size of a window. It crosses even a link of 1 Mbit/s well within appendTimeout.
	minWindowBytes = 32 << 10
	// maxWindowBytes is half of inboxBytes, so that the follower drops nothing. It carries 200 MiB/s at 40 ms.
	maxWindowBytes = 8 << 20
	// allWindowsBytes limits the memory of a node's windows together. Each may exceed it by one message.
	allWindowsBytes = 32 << 20
	// maxWindowTime limits the response time at which a window aims, so that the rate may drop without a time-out.
	maxWindowTime = appendTimeout / 4
	// The response times of a busy peer depend more on its load than on the window, which would shrink until the
	// peer never catches up. So a window keeps what the peer has once taken within floorTime, up to maxFloorBytes.
	floorTime     = 80 * time.Millisecond
	maxFloorBytes = 1 << 20
	// floorSyncs replaces floorTime for a slow disk. A shard's two messages in flight take one sync each.
	floorSyncs = 3
	// windowLifetime is how often a window starts over, in case the route has changed. Its first message
	// travels alone, so that the shortest response time includes no queue.
	windowLifetime = 10 * time.Second
)

// sendWindow limits the unanswered bytes of backlogs to one node. Shards take turns.
type sendWindow struct {
	all *atomic.Int64 // the bytes in flight in all windows of this node

	mu              sync.Mutex // may be taken while a Group.mu is held
	began           time.Time
	size            int
	floor           int           // the smallest size; see floorTime
	roundTrip       time.Duration // the response time of the last probe, which needs no sync
	minResponseTime time.Duration // since began; 0: no answer yet
	inFlight        int
	waiting         []*grant
}

// grant is the room for one message in a window.
type grant struct {
	window  *sendWindow
	offered []*raft.Log   // the entries that wait; nil once ready is closed
	ready   chan struct{} // closed when the fields below are set

	count    int // how many of the entries the message may carry
	bytes    int
	inFlight int // the window's bytes in flight, including these
	at       time.Time
}

// acquire waits for room for at least the first of the entries. It returns nil if stop is closed first.
func (w *sendWindow) acquire(entries []*raft.Log, stop <-chan struct{}) *grant {
	g := &grant{window: w, offered: entries, ready: make(chan struct{})}
	w.mu.Lock()
	w.waiting = append(w.waiting, g)
	w.admit()
	w.mu.Unlock()
	select {
	case <-g.ready:
		return g
	case <-stop:
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.waiting = slices.DeleteFunc(w.waiting, func(other *grant) bool { return other == g })
	w.add(-g.bytes)
	w.admit()
	return nil
}

// admit grants room in the order of arrival. A message takes at most half of the window, so that
// one travels while the peer stores another. The caller holds mu.
func (w *sendWindow) admit() {
	now := time.Now()
	if now.Sub(w.began) > windowLifetime {
		w.began, w.minResponseTime = now, 0
		w.size, w.floor = minWindowBytes, minWindowBytes
	}
	for len(w.waiting) > 0 {
		g := w.waiting[0]
		count := fitting(g.offered, min(w.size/2, maxAppendBytes))
		bytes := payloadSize(g.offered[:count])
		fits := w.inFlight+bytes/2 <= w.size // rounded, or a window just short of two messages could never grow
		if w.inFlight > 0 && (!fits || w.minResponseTime == 0 || w.all.Load() >= allWindowsBytes) {
			return
		}
		w.add(bytes)
		g.offered, g.count, g.bytes, g.inFlight, g.at = nil, count, bytes, w.inFlight, now
		close(g.ready)
		w.waiting = slices.Delete(w.waiting, 0, 1)
	}
}

// add changes the bytes in flight. The caller holds mu.
func (w *sendWindow) add(bytes int) {
	w.inFlight += bytes
	w.all.Add(int64(bytes))
}

// release returns the room, if g is not nil. Only a message that was stored or has timed out
// says something about the rate.
func (g *grant) release(stored bool) {
	if g == nil {
		return
	}
	w := g.window
	w.mu.Lock()
	defer w.mu.Unlock()
	if took := time.Since(g.at); (stored || took >= appendTimeout) && !g.at.Before(w.began) {
		w.resize(g, max(took, time.Microsecond))
	}
	w.add(-g.bytes)
	w.admit()
}

// noteProbe records the response time of a request without entries, if w is not nil.
func (w *sendWindow) noteProbe(took time.Duration) {
	if w == nil {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.roundTrip = took
}

// resize adapts the window to the response time of a message. The caller holds mu.
func (w *sendWindow) resize(g *grant, took time.Duration) {
	if w.minResponseTime == 0 || took < w.minResponseTime {
		w.minResponseTime = took
	}
	deliveredIn := func(d time.Duration) int {
		return int(min(int64(g.inFlight)*int64(d)/int64(took), maxWindowBytes))
	}
	if took > maxWindowTime {
		w.floor = minWindowBytes
	}
	syncs := min(floorSyncs*(w.minResponseTime-w.roundTrip), maxWindowTime)
	w.floor = max(w.floor, min(deliveredIn(max(floorTime, syncs)), maxFloorBytes))
	target := min(2*w.minResponseTime, maxWindowTime)
	size := max(deliveredIn(target), w.floor)
	if g.count == 1 { // an entry cannot be split, and one at a time would leave the link idle
		size = max(size, min(deliveredIn(maxWindowTime), 2*g.bytes))
	}
	if took > target || size > w.size { // a quick answer in a half-empty window is no reason to shrink it
		w.size = size
	}
}
