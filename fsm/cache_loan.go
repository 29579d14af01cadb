package fsm

import "github.com/manykv/manykv/fsm/internal/blockcache"

// OffHeap returns how much memory Pebble may hold outside Go's heap, which it does only in a build with cgo.
// It asks malloc if it can, because readers and compactions also hold blocks that the cache does not count.
func (c *cache) OffHeap() int64 {
	if !blockcache.OffHeap || c.acquire() != nil {
		return 0
	}
	defer c.release()
	if bytes := blockcache.MallocBytes(); bytes > 0 {
		return bytes
	}
	return c.blocks.Peak() + ResidentMemTableBytes // malloc rarely returns the memory of evicted blocks
}

// Borrowed returns how much more than Config.ValueCacheBytes the value cache uses. It can be negative.
func (c *cache) Borrowed() int64 { return c.values.Bytes() - c.cfg.ValueCacheBytes }

// SetLoan sets how much the value cache may borrow, up to Config.MaxLoanBytes. It returns when the
// excess is free. available is how far the loan could grow. Only one goroutine may call it.
func (c *cache) SetLoan(bytes, available int64) {
	if c.acquire() != nil {
		return
	}
	defer c.release()
	c.loanAvailable.Store(available)
	before := c.values.Size()
	c.values.Resize(c.cfg.ValueCacheBytes + bytes)
	if c.values.Size() > before {
		c.warmingDue.Raise()
	}
}

// valueLimit returns the size to which the value cache can grow at present.
func (c *cache) valueLimit() int64 { return c.cfg.ValueCacheBytes + c.loanAvailable.Load() }
