package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/manykv/manykv/internal/bucketid"
	"github.com/manykv/manykv/internal/cause"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/kv"
)

// maxConflictPause caps the exponential backoff of callers that compete for a key.
const maxConflictPause = 250 * time.Millisecond

// Update atomically replaces the value of key with the result of modify. If another write comes
// between its read and its compare-and-swap, or the bucket is replaced, it backs off and starts over, until ctx or
// Config.Timeout ends. So modify may run several times, but only its last result can be stored. It
// may edit value in place, and must not write to the store. The callers of one Client take turns in the order of their arrival.
//
// For a missing key, modify gets nil and false, and the new key gets the TTL of Expiring. An existing
// key keeps its expiry and its kv.Type. A nil result stores an empty value. To change nothing, return
// an error: Update returns it as it is.
//
// Other errors are as for Set. After kv.ErrUnknown, calling Update again might apply modify twice:
// call Client.Settle instead. If that returns kv.ErrConflict, nothing was stored, and Update is safe
// to call again.
func (b *Bucket) Update(ctx context.Context, key string, modify func(value []byte, found bool) ([]byte, error)) (err error) {
	ctx, call := b.begin(ctx, "update", 1)
	defer call.end(&err)
	if err := cmp.Or(b.c.cfg.Limits.CheckKey(key), checkTTL(b.ttl)); err != nil {
		return err
	}
	return b.update(ctx, "update", key, modify)
}

// update is the loop of Update. op names the call in errors.
func (b *Bucket) update(ctx context.Context, op, key string, modify func([]byte, bool) ([]byte, error)) error {
	handle, err := b.ref.Confirm(ctx, kv.Linearizable)
	if err != nil {
		return notApplied(op, key, err)
	}
	unlock, err := b.c.updates.lock(ctx, keyID{bucketid.Of(handle), key})
	if err != nil {
		return notApplied(op, key, err)
	}
	defer unlock()
	from := b.conn.reading(kv.Linearizable, nil) // an outdated replica would make every swap conflict
	var pauses wait.Backoff
	for {
		read := *b // pinned to the contents that were read, so that the swap goes to no others
		items, err := withHandle(ctx, b, kv.Linearizable, func(handle uint64) ([]*kv.Item, error) {
			read.pinned = handle
			return from.Items(ctx, handle, []string{key})
		})
		if err != nil {
			return notApplied(op, key, err)
		}
		change := kv.Change{Key: key, Check: true, Do: kv.ChangeSet, TTL: b.ttl}
		old := items[0]
		if old != nil {
			change.Version, change.TTL = old.Version, kv.KeepTTL
			change.Value, change.Type = old.Value, old.Type
		}
		if change.Value, err = modify(change.Value, old != nil); err != nil {
			return err
		}
		_, err = withHandle(ctx, &read, kv.Linearizable, func(handle uint64) (uint64, error) {
			return b.conn.write.Change(ctx, handle, []kv.Change{change})
		})
		if kv.CodeOf(err) != kv.CodeConflict { // unlike errors.Is, CodeOf ranks an unknown outcome first
			return withOp(err, op)
		}
		if !wait.For(ctx, rand.N(pauses.Next(time.Millisecond, maxConflictPause))) {
			return notApplied(op, key, fmt.Errorf("%w: others kept changing the key: %w", kv.ErrUnavailable, cause.Of(ctx)))
		}
	}
}

// notApplied returns the error of a write of one key that changed nothing.
func notApplied(op, key string, err error) error {
	return &kv.BatchError{Op: op, Key: key, Outcomes: []kv.Outcome{kv.OutcomeNotApplied}, Err: err}
}

// withOp names the caller's operation in the new error of a write that was sent as another one.
func withOp(err error, op string) error {
	if batch, ok := errors.AsType[*kv.BatchError](err); ok {
		batch.Op = op
	}
	return err
}

// keyID identifies a key in keyLocks.
type keyID struct {
	bucket uint64
	key    string
}

// keyLocks makes the callers of one client update a key in the order of their arrival, so that their swaps do not conflict.
type keyLocks struct {
	mu    sync.Mutex // guards locks, and their callers
	locks map[keyID]*keyLock
}

type keyLock struct {
	turn    *semaphore.Weighted // serves its waiters in order
	callers int                 // the holder and the waiters
}

func (k *keyLocks) lock(ctx context.Context, id keyID) (unlock func(), err error) {
	l := k.count(id, 1)
	if l.turn.Acquire(ctx, 1) != nil {
		k.count(id, -1)
		return nil, fmt.Errorf("%w: waiting for other updates of the key: %w", kv.ErrUnavailable, cause.Of(ctx))
	}
	return func() {
		l.turn.Release(1)
		k.count(id, -1)
	}, nil
}

// count adds to the callers of a key's lock, which exists only while it has any.
func (k *keyLocks) count(id keyID, delta int) *keyLock {
	k.mu.Lock()
	defer k.mu.Unlock()
	l := k.locks[id]
	if l == nil {
		l = &keyLock{turn: semaphore.NewWeighted(1)}
		k.locks[id] = l
	}
	l.callers += delta
	if l.callers == 0 {
		delete(k.locks, id)
	}
	return l
}
