package cluster

import (
	"cmp"
	"fmt"

	"github.com/manykv/manykv/fsm"
)

const (
	mib = 1 << 20
	gib = 1 << 30

	// MinMemory is the smallest Config.Memory. It leaves the caches and buffers about 100 MiB.
	MinMemory = 256 * mib
	// minValueCacheShare is the size below which the value cache does not shrink for other settings.
	minValueCacheShare = 16 * mib
	// minRequestShare admits the largest batch beside ordinary ones.
	minRequestShare = 40 * mib
	// hugeBytes is more than any machine has, and small enough that sums of sizes do not overflow.
	hugeBytes = 1 << 56
)

// MemoryPlan is how a node divides its memory. The sizes have the meaning of the fields of Config
// with the same names. In manykv server, the value cache also borrows the unused part of GoLimit.
type MemoryPlan struct {
	CacheBytes, ValueCacheBytes, WriteBufferBytes, EventBytes, RequestBytes int64
	// GoLimit is the part of Config.Memory that is left for Go's runtime, or 0 if Memory is 0. A
	// program that only runs the node can pass it to debug.SetMemoryLimit.
	GoLimit int64
}

// shares returns the default sizes for an amount of memory. Setting aside memory for every worst case would leave a
// small node almost no value cache. So the cache's share is only its minimum, and it borrows what the heap does not
// need (package memory).
func shares(memory int64) MemoryPlan {
	return MemoryPlan{
		// Index and filter blocks are only about 1.5 % of the data, so this share grows slowly.
		CacheBytes: min(memory, gib)/8 + max(memory-gib, 0)/32,
		// The rest of a node needs about 900 MiB under the heaviest load, however small its caches are.
		ValueCacheBytes:  max((memory-896*mib)/5*3, min(memory/16, DefaultValueCacheBytes)),
		WriteBufferBytes: min(memory/16, gib),
		EventBytes:       min(memory/64, 64*mib),
		RequestBytes:     min(max(memory/32, minRequestShare), defaultRequestBytes),
	}
}

// reserve returns the memory that neither Go's limit nor the value cache covers: the program's code,
// the stacks of threads, the kernel's page tables and socket buffers, and bursts beyond Go's soft limit.
func reserve(memory int64) int64 { return min(memory/8, 96*mib) + memory/32 }

// minHeap returns the smallest Go limit at which the collector does not run all the time. Write
// buffers count twice because new ones fill while full ones are flushed. An eighth is for garbage.
func (p MemoryPlan) minHeap() int64 {
	live := p.CacheBytes + 2*p.WriteBufferBytes + p.EventBytes + p.RequestBytes
	return fsm.ResidentMemTableBytes + live + live/8
}

// MemoryPlan returns the sizes with which the node runs. The result is valid if Check succeeds.
func (c Config) MemoryPlan() MemoryPlan {
	memory := min(c.Memory, hugeBytes)
	share := MemoryPlan{
		CacheBytes: DefaultCacheBytes, ValueCacheBytes: DefaultValueCacheBytes, WriteBufferBytes: DefaultWriteBufferBytes,
		EventBytes: DefaultEventBytes, RequestBytes: defaultRequestBytes,
	}
	if memory > 0 {
		share = shares(memory)
	}
	size := func(explicit, share int64) int64 { return min(cmp.Or(explicit, share), hugeBytes) }
	p := MemoryPlan{
		CacheBytes: size(c.CacheBytes, share.CacheBytes), ValueCacheBytes: size(c.ValueCacheBytes, share.ValueCacheBytes),
		WriteBufferBytes: size(c.WriteBufferBytes, share.WriteBufferBytes), EventBytes: size(c.EventBytes, share.EventBytes),
		RequestBytes: size(c.RequestBytes, share.RequestBytes),
	}
	if memory <= 0 {
		return p
	}
	if excess := p.minHeap() - share.minHeap(); excess > 0 && c.ValueCacheBytes == 0 {
		p.ValueCacheBytes = max(p.ValueCacheBytes-excess, minValueCacheShare)
	}
	p.GoLimit = memory - p.ValueCacheBytes - reserve(memory)
	return p
}

// checkMemory returns an error if Memory is too small for a node, or for the explicit sizes.
func (c Config) checkMemory() error {
	if c.Memory == 0 {
		return nil
	}
	if c.Memory < MinMemory {
		return &ConfigError{"Memory", fmt.Sprintf("%d, want 0 or at least %dMiB", c.Memory, MinMemory/mib)}
	}
	enough := c
	for p := c.MemoryPlan(); p.GoLimit < p.minHeap() && enough.Memory < hugeBytes; p = enough.MemoryPlan() {
		// The other shares grow with the memory, so one step may not be enough.
		enough.Memory = (enough.Memory + p.minHeap() - p.GoLimit + mib - 1) / mib * mib
	}
	if enough.Memory > c.Memory {
		return &ConfigError{"Memory", fmt.Sprintf("%d is too small for the sizes set for caches and buffers: want at least %dMiB, or smaller sizes", c.Memory, enough.Memory/mib)}
	}
	return nil
}

// reserveCollected reserves memory for an answer that the node's coordinator collects for another caller.
// A large one is refused while earlier answers wait to be sent. On a quiet node, the largest answer fits.
func (n *Node) reserveCollected(held, bytes int64) bool {
	return (held+bytes < mib || n.answers.Used() < n.answers.MaxBytes) && n.collected.Grow(held, bytes)
}
