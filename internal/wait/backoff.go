package wait

import "time"

// Backoff provides pauses that double. The zero value is ready for use.
type Backoff struct{ previous time.Duration }

// Next returns first, and then twice the previous pause, but at most last.
func (b *Backoff) Next(first, last time.Duration) time.Duration {
	b.previous = min(max(2*b.previous, first), last)
	return b.previous
}

// Reset makes the next pause the first one.
func (b *Backoff) Reset() { b.previous = 0 }
