package permits

import "context"

// Claim has the permits of one read of a bucket's keys. The zero value holds none, and can only be released.
type Claim struct {
	limiter   *Limiter
	bucket    uint64
	singleKey bool
	held      int64
	wanted    int64 // the result of the last call of Estimate
}

// Claim begins a read of so many keys. It acquires nothing yet.
func (l *Limiter) Claim(bucket uint64, keys int) Claim {
	return Claim{limiter: l, bucket: bucket, singleKey: keys == 1}
}

// Estimate determines the permits for a read that also copies so many bytes from memory.
func (c *Claim) Estimate(copied int) {
	l := c.limiter
	bytes := int64(copied) + typicalVersions*c.largeRow().Load()
	c.wanted = min(max(1+bytes/Bytes, l.seekPermits()), l.total)
}

// TryAcquire acquires the estimated permits without waiting, unless the claim holds enough to copy so many bytes.
func (c *Claim) TryAcquire(copied int) bool {
	if c.held > 0 && int64(copied) <= c.held*Bytes {
		return true
	}
	more := share{permits: c.wanted - c.held}
	if c.held == 0 {
		more.readers = 1
	}
	if more.permits > 0 && !c.limiter.permits.tryAcquire(more) {
		return false
	}
	c.held = max(c.held, c.wanted)
	return true
}

// Wait waits for the estimated permits. The claim must hold none, or two reads could wait for each other.
func (c *Claim) Wait(ctx context.Context) error {
	if queue := c.queue(); queue != nil {
		if err := queue.acquire(ctx, 1); err != nil {
			return err
		}
		defer queue.release(1)
	}
	if err := c.limiter.permits.acquire(ctx, c.wanted); err != nil {
		return err
	}
	c.held = c.wanted
	return nil
}

// queue returns where the read waits before it waits for permits, or nil if it is small.
func (c *Claim) queue() *gate {
	switch l := c.limiter; {
	case c.wanted <= l.total/MinReaders:
		return nil
	case c.singleKey:
		return l.keyQueue
	default:
		return l.batchQueue
	}
}

// Release returns the permits that the claim holds, if any.
func (c *Claim) Release() {
	if c.held > 0 {
		c.limiter.permits.release(c.held)
		c.held = 0
	}
}
