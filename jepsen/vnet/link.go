//go:build linux

package vnet

import (
	"cmp"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"
)

// Link is the quality of a link in one direction. The zero value is a healthy link.
type Link struct {
	// Cut lets nothing pass.
	Cut bool
	// Refused is Cut by a firewall that answers TCP with resets: connections end, and new ones are refused, as if no
	// process listened.
	Refused bool
	// Only lets only packets of this protocol pass; 0: all.
	Only Protocol
	// Latency delays each packet, and so does a random part of Jitter. With a large Jitter,
	// packets arrive out of order.
	Latency, Jitter time.Duration
	// Loss, Duplicate, Reorder and Corrupt are the shares of packets, 0 to 1, that are
	// lost, arrive twice, arrive up to 20 ms late, or have a bit flipped.
	Loss, Duplicate, Reorder, Corrupt float64
	// BytesPerSecond is the bandwidth; 0: unlimited. Packets that would wait for more than
	// half a second are dropped.
	BytesPerSecond int64

	shared *sendQueue // the queue of links that share their bandwidth; nil if the link uses its own
}

// sendQueue models the packets that wait for a limited bandwidth.
type sendQueue struct {
	mu   sync.Mutex // guards free; locked after link.mu
	free time.Time  // the time at which the queue will be empty
}

// add returns how long a packet takes to leave the queue, or false if the queue is full.
func (q *sendQueue) add(size int, bytesPerSecond int64, now time.Time) (time.Duration, bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	delay := max(0, q.free.Sub(now))
	if delay > longestQueue {
		return 0, false
	}
	delay += time.Duration(float64(size) / float64(bytesPerSecond) * float64(time.Second))
	q.free = now.Add(delay)
	return delay, true
}

// Protocol is a number in a packet's header.
type Protocol byte

// The protocols of manykv.
const (
	TCP Protocol = 6
	UDP Protocol = 17
)

const (
	// maxLate is the maximum delay of a reordered packet.
	maxLate = 20 * time.Millisecond
	// longestQueue is how long a packet may wait for a slow link.
	longestQueue = 500 * time.Millisecond
	// maxDelayed limits the delayed packets of a link, and so their memory.
	maxDelayed = 10_000
)

// LinkStats counts a link's packets.
type LinkStats struct {
	Delivered, Cut, Lost, Overflowed, Duplicated, Reordered, Corrupted uint64
}

func (s *LinkStats) add(o LinkStats) {
	s.Delivered += o.Delivered
	s.Cut += o.Cut
	s.Lost += o.Lost
	s.Overflowed += o.Overflowed
	s.Duplicated += o.Duplicated
	s.Reordered += o.Reordered
	s.Corrupted += o.Corrupted
}

// link is one direction between two ends.
type link struct {
	to    *end
	now   atomic.Pointer[Link]
	queue sendQueue

	mu    sync.Mutex // guards the fields below
	rand  *rand.Rand
	count LinkStats

	delayed   atomic.Int64 // packets that wait
	delivered atomic.Uint64
	sent      atomic.Uint64 // bytes
}

// passage is when a copy of a packet is to be delivered; zero: at once.
type passage struct {
	at      time.Time
	corrupt int // the bit that is flipped, plus one
}

// pass decides when to deliver a packet on a faulty link, how many copies, and whether to corrupt them.
func (l *link) pass(s *Link, size int, now time.Time) (copies []passage) {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case s.Cut, s.Refused:
		l.count.Cut++
		return nil
	case l.chance(s.Loss):
		l.count.Lost++
		return nil
	}
	p := passage{at: now.Add(s.Latency)}
	if s.Jitter > 0 {
		p.at = p.at.Add(time.Duration(l.rand.Int64N(int64(s.Jitter))))
	}
	if s.BytesPerSecond > 0 {
		delay, ok := cmp.Or(s.shared, &l.queue).add(size, s.BytesPerSecond, now)
		if !ok {
			l.count.Overflowed++
			return nil
		}
		p.at = p.at.Add(delay)
	}
	if l.chance(s.Reorder) {
		l.count.Reordered++
		p.at = p.at.Add(time.Duration(l.rand.Int64N(int64(maxLate))))
	}
	if l.chance(s.Corrupt) && size > headerBytes {
		l.count.Corrupted++
		p.corrupt = 1 + 8*headerBytes + l.rand.IntN(8*(size-headerBytes))
	}
	copies = append(copies, p)
	if l.chance(s.Duplicate) {
		l.count.Duplicated++
		copies = append(copies, p)
	}
	return copies
}

func (l *link) chance(share float64) bool { return share > 0 && l.rand.Float64() < share }

func (l *link) blocked() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.count.Cut++
}

func (l *link) overflowed() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.count.Overflowed++
}

func (l *link) stats() LinkStats {
	l.mu.Lock()
	defer l.mu.Unlock()
	s := l.count
	s.Delivered = l.delivered.Load()
	return s
}
