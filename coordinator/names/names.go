// Package names resolves the names of buckets to handles, and resolves them again when shards refuse a handle. The
// Go client and the gateways all use it, so they all follow a bucket that is replaced (decision 0063).
//
// One attempt of a call uses one handle, so it never mixes the old contents with the new. A write is repeated only
// if none of it was applied.
//
// This package is not meant for users: only what the public packages expose of it stays compatible.
package names

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/manykv/manykv/internal/bucketid"
	"github.com/manykv/manykv/internal/cause"
	"github.com/manykv/manykv/kv"
)

// Ref has the current handle for one name. It is safe for concurrent use.
type Ref struct {
	resolve        func(context.Context) (handle uint64, err error)
	hasGenerations func() bool
	origin         uint64 // the first contents under the name; 0 in a Cache, which follows any bucket
	handle         atomic.Uint64
	resolving      chan struct{} // 1 slot, so that callers share a lookup
}

// NewRef returns a Ref that follows only replacements. It does not lead to a bucket that has got the name after a
// deletion or a rename. lookUp is like admin.Buckets.LookUp, and has returned handle and origin. hasGenerations
// reports, without waiting, whether the cluster is known to have kv.SwitchVersion.
func NewRef(handle, origin uint64, lookUp func(context.Context) (handle, origin uint64, err error), hasGenerations func() bool) *Ref {
	r := newRef(handle, sameOrigin(origin, lookUp), hasGenerations)
	r.origin = origin
	return r
}

// newRef returns a Ref that starts with a handle. resolve looks the name up linearizably, and returns
// kv.ErrNoSuchStore if there is nothing to follow.
func newRef(handle uint64, resolve func(context.Context) (uint64, error), hasGenerations func() bool) *Ref {
	r := &Ref{resolve: resolve, hasGenerations: hasGenerations, resolving: make(chan struct{}, 1)}
	r.handle.Store(handle)
	return r
}

func sameOrigin(origin uint64, lookUp func(context.Context) (handle, origin uint64, err error)) func(context.Context) (uint64, error) {
	return func(ctx context.Context) (uint64, error) {
		handle, found, err := lookUp(ctx)
		if err == nil && found != origin {
			return 0, fmt.Errorf("%w: it was deleted or renamed, and another bucket has its name", kv.ErrNoSuchStore)
		}
		return handle, err
	}
}

// IsReplacement reports whether one of the Ref's handles has replaced other contents. The generation does not
// tell, because a rename raises it too, and a restore renames its buckets.
func (r *Ref) IsReplacement(handle uint64) bool { return bucketid.Stable(handle) != r.origin }

// Handle returns the newest known handle. A plain one, from before an upgrade, would stay with its contents when
// they are renamed, so it gets a generation as soon as the cluster allows that.
func (r *Ref) Handle() uint64 {
	if handle := r.handle.Load(); bucketid.Generation(handle) == 0 && r.hasGenerations() {
		r.handle.CompareAndSwap(handle, bucketid.Handle(handle, bucketid.FirstGeneration))
	}
	return r.handle.Load()
}

// Follow returns the successor of a handle that a shard has refused, or kv.ErrNoSuchStore if it has none.
func (r *Ref) Follow(ctx context.Context, refused uint64) (uint64, error) {
	select {
	case r.resolving <- struct{}{}:
		defer func() { <-r.resolving }()
	case <-ctx.Done():
		return 0, fmt.Errorf("%w: looking up the bucket again: %w", kv.ErrUnavailable, cause.Of(ctx))
	}
	if known := r.handle.Load(); bucketid.Stable(known) != bucketid.Stable(refused) {
		return known, nil
	}
	next, err := r.resolve(ctx)
	if err != nil {
		return 0, err
	}
	if bucketid.Stable(next) == bucketid.Stable(refused) {
		return 0, fmt.Errorf("%w: a shard refuses bucket %d", kv.ErrNoSuchStore, bucketid.Of(refused))
	}
	r.handle.Store(next)
	return next, nil
}

// Do runs a call with the current handle, and again with its successor if the handle was refused. A write that
// may have taken effect must say so with a *kv.BatchError or kv.ErrUnknown, and is then not repeated.
func (r *Ref) Do(ctx context.Context, call func(handle uint64) error) error {
	for {
		handle := r.Handle()
		err := call(handle)
		if !isRefusal(err) {
			return err
		}
		err = r.Explain(ctx, handle, err)
		if !CanRepeat(err) {
			return err
		}
	}
}

// Explain returns the error for a call that must stay with one handle. If that handle was refused and has a
// successor, the Ref moves on, and the cause becomes ErrReplaced or ErrInterrupted. A write keeps its outcomes.
func (r *Ref) Explain(ctx context.Context, handle uint64, failed error) error {
	if !isRefusal(failed) {
		return failed
	}
	switch _, err := r.Follow(ctx, handle); {
	case errors.Is(err, kv.ErrNoSuchStore):
		return failed
	case err != nil:
		return withCause(failed, err)
	case tookEffect(failed):
		return withCause(failed, ErrInterrupted)
	}
	return withCause(failed, ErrReplaced)
}

var (
	// ErrReplaced is the cause of a call that belongs to the old contents of a bucket.
	ErrReplaced error = &cause.Class{Text: "conflict: the bucket was replaced", Within: kv.ErrConflict}
	// ErrInterrupted is the ErrReplaced of a write of which only a part reached the old contents.
	ErrInterrupted = fmt.Errorf("%w during the write, and the new contents have none of it", ErrReplaced)
)

// CanRepeat reports whether a call has failed with ErrReplaced before it changed anything.
func CanRepeat(err error) bool { return errors.Is(err, ErrReplaced) && !tookEffect(err) }

// isRefusal reports whether a call's handle was refused, and all its outcomes are known.
func isRefusal(err error) bool {
	return errors.Is(err, kv.ErrNoSuchStore) && !errors.Is(err, kv.ErrUnknown)
}

func tookEffect(err error) bool {
	failed, ok := errors.AsType[*kv.BatchError](err)
	return ok && slices.ContainsFunc(failed.Outcomes, func(o kv.Outcome) bool { return o != kv.OutcomeNotApplied })
}

// withCause replaces the cause of an error, and keeps its outcomes.
func withCause(err, cause error) error {
	failed, ok := errors.AsType[*kv.BatchError](err)
	if !ok {
		return cause
	}
	changed := *failed
	changed.Err = cause
	return &changed
}
