package coordinator

import (
	"crypto/sha256"
	"maps"
	"sync"
	"time"
)

// An attempt can miss the receipt of a different request with the same key: that request may still be running, its
// receipt may be pending, or the read may be stale. So a node also remembers the keys of its own requests.

const (
	// rememberFor is how long a key is remembered after its receipt was stored. That far exceeds the age of a stale read.
	rememberFor = 5 * maxReceiptAge
	// maxUsedKeys is the number of keys, about 15 MiB, beyond which none is remembered for longer than rememberFor.
	maxUsedKeys = 100_000
)

// usedKeys has the keys of the requests that a node is serving, or has served recently.
type usedKeys struct {
	mu    sync.Mutex // locked after pendingReceipts.mu
	byKey map[string]usedKey
	swept time.Time
}

type usedKey struct {
	request [sha256.Size]byte
	holders int
	until   time.Time // when it expires, once it has no holders
}

func (u usedKey) expired(now time.Time) bool { return u.holders == 0 && !now.Before(u.until) }

// acquire binds a key to a request, and returns false if it belongs to a different one. Otherwise release must follow.
func (k *usedKeys) acquire(key string, request [sha256.Size]byte) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	now := time.Now()
	if k.byKey == nil {
		k.byKey = make(map[string]usedKey)
	}
	if now.Sub(k.swept) >= rememberFor {
		maps.DeleteFunc(k.byKey, func(_ string, u usedKey) bool { return u.expired(now) })
		k.swept = now
	}
	u := k.byKey[key]
	if u.request != request && !u.expired(now) {
		return false
	}
	u.request = request
	u.holders++
	k.byKey[key] = u
	return true
}

// release undoes acquire, but the key stays bound for the given time.
func (k *usedKeys) release(key string, keep time.Duration) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if len(k.byKey) > maxUsedKeys {
		keep = min(keep, rememberFor)
	}
	u := k.byKey[key]
	u.holders--
	if until := time.Now().Add(keep); until.After(u.until) {
		u.until = until
	}
	k.byKey[key] = u
}

// acquireKey reports whether the attempt may use a key for which it has found no receipt.
func (a *Attempt) acquireKey() bool {
	a.hasKey = a.hasKey || a.receipts.c.usedKeys.acquire(a.request.Key, a.request.Hash)
	return a.hasKey
}

// End ends an attempt that Begin has returned without an error.
func (a *Attempt) End() {
	if !a.hasKey {
		return
	}
	keep := rememberFor
	switch {
	case a.reused: // the key's own request may be repeated here
		keep = 0
	case a.call.inDoubt && !a.hasIntent(): // no receipt follows until a repetition finishes
		keep = retryWindow
	}
	a.receipts.c.usedKeys.release(a.request.Key, keep)
	a.hasKey = false
}
