package coordinator

import (
	"context"
	"sync"
	"time"

	"github.com/manykv/manykv/internal/chunk"
	"github.com/manykv/manykv/kv"
)

// A write without an intent is applied once because of the receipt in its own shard. But only the receipt that its key
// names can refuse a different request for other keys, or answer while that shard takes no writes. Nobody needs to
// wait for that, so a node stores those of a second together, and may lose them.

const (
	// pendingDelay is how long a receipt waits for others.
	pendingDelay = time.Second
	// flushTime limits the attempt to store them.
	flushTime = 2 * time.Second
	// maxPendingBytes limits the waiting receipts. It is enough for 80,000 small writes.
	maxPendingBytes = 12 << 20
)

// pendingReceipts has the receipts that this node has yet to store, by key.
type pendingReceipts struct {
	flushing sync.Mutex // held by Flush; locked before mu

	mu      sync.Mutex
	waiting map[string][]byte
	bytes   int         // the size of waiting
	timer   *time.Timer // set while some are waiting
	storing map[string][]byte
}

// find returns a pending receipt, or nil.
func (p *pendingReceipts) find(key string) *kv.Item {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, receipts := range [...]map[string][]byte{p.waiting, p.storing} {
		if value, ok := receipts[key]; ok {
			return &kv.Item{Value: value}
		}
	}
	return nil
}

func (r *Receipts) storeLater(key string, receipt []byte) {
	p := &r.pending
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.bytes+len(key)+len(receipt) > maxPendingBytes {
		return
	}
	if p.timer == nil {
		p.waiting, p.timer = make(map[string][]byte), time.AfterFunc(pendingDelay, r.Flush)
	}
	p.waiting[key] = receipt
	p.bytes += len(key) + len(receipt)
}

// Flush stores the receipts of finished requests now, as far as their shards take them.
func (r *Receipts) Flush() {
	p := &r.pending
	p.flushing.Lock()
	defer p.flushing.Unlock()
	receipts := p.take()
	defer p.forget()
	pairs := make([]kv.Pair, 0, len(receipts))
	for key, value := range receipts {
		pairs = append(pairs, kv.Pair{Key: key, Value: value})
	}
	ctx, cancel := context.WithTimeout(context.Background(), flushTime)
	defer cancel()
	size := func(i int) (keys, bytes int) { return 1, len(pairs[i].Key) + len(pairs[i].Value) }
	for from, to := range chunk.Slice(len(pairs), r.c.cfg.Limits.BatchKeys, r.c.cfg.Limits.BatchBytes, size) {
		// This may replace the intent of a concurrent attempt, which then returns this response.
		_ = r.store.SetManyFor(ctx, kv.ReceiptsBucket, pairs[from:to], receiptTTL)
	}
}

// take returns the waiting receipts. find sees them until forget is called.
func (p *pendingReceipts) take() map[string][]byte {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.timer != nil {
		p.timer.Stop()
	}
	p.storing = p.waiting
	p.waiting, p.bytes, p.timer = nil, 0, nil
	return p.storing
}

func (p *pendingReceipts) forget() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.storing = nil
}
