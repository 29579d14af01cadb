package route

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/manykv/manykv/internal/wait"
)

const (
	// FirstBackoff is the shortest pause between two rounds: longer than a round trip.
	FirstBackoff = 5 * time.Millisecond
	// LastBackoff is the longest, before jitter adds up to as much again: short compared with a failover.
	LastBackoff = 200 * time.Millisecond
	// maxHops is how many redirects are followed without a pause: one for a stale map, one for a
	// moved leader. More of them indicate an election.
	maxHops = 2
)

// Backoff chooses the pauses between the rounds of one call: none after the first few redirects,
// then longer and longer ones. The zero value is ready for use.
type Backoff struct {
	pauses wait.Backoff
	hops   int // redirects followed at once
}

// Wait waits until the next round may begin. It returns false if ctx ended first.
func (p *Backoff) Wait(ctx context.Context, redirected bool) bool {
	return p.WaitOr(ctx, redirected, nil)
}

// WaitOr is like Wait, but a newer map, for which replaced is closed, shortens the pause to
// FirstBackoff.
func (p *Backoff) WaitOr(ctx context.Context, redirected bool, replaced <-chan struct{}) bool {
	pause := p.Next(redirected)
	return pause == 0 || sleep(ctx, FirstBackoff, nil) && sleep(ctx, pause-FirstBackoff, replaced)
}

// Next returns the pause before the next round.
func (p *Backoff) Next(redirected bool) time.Duration {
	if redirected && p.hops < maxHops {
		p.hops++
		return 0
	}
	pause := p.pauses.Next(FirstBackoff, LastBackoff)
	return pause + rand.N(pause)
}

// sleep waits for d or until early is closed. It returns false if ctx ended first.
func sleep(ctx context.Context, d time.Duration, early <-chan struct{}) bool {
	select {
	case <-time.After(d):
		return true
	case <-early:
		return true
	case <-ctx.Done():
		return false
	}
}
