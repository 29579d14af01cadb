package coordinator

import (
	"context"
	"crypto/sha256"
	"errors"
	"sync"
	"time"

	"github.com/manykv/manykv/internal/chunk"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/kv"
)

// A write without an intent is applied once because of the receipt in its own shard. But only the receipt that its key
// names lets other nodes refuse a different request for other keys, or answer while that shard takes no writes. Nobody
// needs to wait for that, so a node stores those of a second together.

const (
	// pendingDelay is how long a receipt waits for others, and for the next try.
	pendingDelay = time.Second
	// flushTime limits each try.
	flushTime = 2 * time.Second
	// maxPendingBytes is enough for 80,000 small writes. Beyond it, writes declare an intent.
	maxPendingBytes = 12 << 20
)

// pendingReceipts has the receipts that this node has yet to store.
type pendingReceipts struct {
	flushing wait.Mutex // held by flush; locked before mu

	mu    sync.Mutex
	byKey map[string]pendingReceipt
	bytes int         // the size of byKey
	timer *time.Timer // set while a flush is scheduled
}

type pendingReceipt struct {
	value []byte
	since time.Time
}

// find returns a pending receipt, or nil.
func (p *pendingReceipts) find(key string) *kv.Item {
	p.mu.Lock()
	defer p.mu.Unlock()
	if receipt, ok := p.byKey[key]; ok {
		return &kv.Item{Value: receipt.value}
	}
	return nil
}

func (p *pendingReceipts) isFull() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.bytes >= maxPendingBytes
}

func (r *Receipts) storeLater(key string, receipt []byte) {
	p := &r.pending
	p.mu.Lock()
	defer p.mu.Unlock()
	if _, ok := p.byKey[key]; ok { // from a concurrent attempt
		return
	}
	if p.byKey == nil {
		p.byKey = make(map[string]pendingReceipt)
	}
	p.byKey[key] = pendingReceipt{receipt, time.Now()}
	p.bytes += len(key) + len(receipt)
	r.scheduleFlush()
}

// scheduleFlush makes sure that a flush follows if receipts are pending. The caller holds pending.mu.
func (r *Receipts) scheduleFlush() {
	if p := &r.pending; p.timer == nil && len(p.byKey) > 0 {
		p.timer = time.AfterFunc(pendingDelay, func() { r.flush(retryWindow) })
	}
}

// Flush stores the receipts of finished requests now, and gives up those that their shards don't take.
func (r *Receipts) Flush() { r.flush(0) }

// flush stores the pending receipts. Those that fail stay pending until they have waited for maxWait.
func (r *Receipts) flush(maxWait time.Duration) {
	r.pending.flushing.Lock()
	defer r.pending.flushing.Unlock()
	pairs := r.pending.beginFlush()
	ctx, cancel := context.WithTimeout(context.Background(), flushTime)
	defer cancel()
	size := func(i int) (keys, bytes int) { return 1, len(pairs[i].Key) + len(pairs[i].Value) }
	for from, to := range chunk.Slice(len(pairs), r.c.cfg.Limits.BatchKeys, r.c.cfg.Limits.BatchBytes, size) {
		// This may replace the intent of a concurrent attempt, which then returns this response.
		err := r.store.SetManyFor(ctx, kv.ReceiptsBucket, pairs[from:to], receiptTTL)
		r.removePending(pairs[from:to], err, maxWait)
	}
}

// beginFlush returns the pending receipts, and cancels the scheduled flush.
func (p *pendingReceipts) beginFlush() []kv.Pair {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.timer != nil {
		p.timer.Stop()
		p.timer = nil
	}
	pairs := make([]kv.Pair, 0, len(p.byKey))
	for key, receipt := range p.byKey {
		pairs = append(pairs, kv.Pair{Key: key, Value: receipt.value})
	}
	return pairs
}

// removePending removes the receipts that a write with this result has stored, and those that have waited for maxWait.
func (r *Receipts) removePending(pairs []kv.Pair, result error, maxWait time.Duration) {
	failed, _ := errors.AsType[*kv.BatchError](result)
	p, now := &r.pending, time.Now()
	p.mu.Lock()
	defer p.mu.Unlock()
	for i, pair := range pairs {
		stored := result == nil || failed != nil && failed.Outcomes[i] == kv.OutcomeApplied
		if !stored && now.Sub(p.byKey[pair.Key].since) < maxWait {
			r.scheduleFlush()
			continue
		}
		if r.c.usedKeys.acquire(pair.Key, [sha256.Size]byte(pair.Value)) { // stale reads may miss the receipt for a while
			r.c.usedKeys.release(pair.Key, rememberFor)
		}
		delete(p.byKey, pair.Key)
		p.bytes -= len(pair.Key) + len(pair.Value)
	}
}
