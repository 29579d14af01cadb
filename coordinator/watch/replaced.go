package watch

import (
	"context"
	"errors"
	"fmt"

	"github.com/manykv/manykv/internal/bucketid"
	"github.com/manykv/manykv/kv"
)

// Other callers may move Options.Ref at any time. So a Watcher keeps its own handle in Options.Bucket, and
// changes to other contents only when it begins again. Until then, its token names the old contents, and
// whoever resumes from it gets the reset too.

// useNewestHandle selects the contents for a new beginning.
func (w *Watcher) useNewestHandle() {
	if w.options.Ref != nil {
		w.options.Bucket = w.options.Ref.Handle()
	}
}

// upgradeHandle gives a plain handle its generation after an upgrade, so that the watch ends if the bucket is renamed.
func (w *Watcher) upgradeHandle() {
	if w.options.Ref == nil {
		return
	}
	if handle := w.options.Ref.Handle(); bucketid.Stable(handle) == w.options.Bucket {
		w.options.Bucket, w.asks.request.Bucket = handle, handle
	}
}

// rebindIfRefused reports whether an error means that the bucket was replaced. Otherwise it returns the error.
func (w *Watcher) rebindIfRefused(ctx context.Context, failed error) (replaced bool, err error) {
	if !errors.Is(failed, kv.ErrNoSuchStore) {
		return false, failed
	}
	replaced, err = w.findSuccessor(ctx)
	if !replaced && err == nil {
		return false, failed
	}
	return replaced, err
}

// findSuccessor reports whether the name has other contents by now. It waits while the catalogue is unavailable.
func (w *Watcher) findSuccessor(ctx context.Context) (found bool, err error) {
	if w.options.Ref == nil {
		return false, nil
	}
	err = untilServed(ctx, func(ctx context.Context) error {
		_, err := w.options.Ref.Follow(ctx, kv.Linearizable, w.options.Bucket)
		return err
	})
	if errors.Is(err, kv.ErrNoSuchStore) {
		return false, nil
	}
	return err == nil, err
}

// matchToken compares the bucket of a token with the Watcher's, and sets replaced if the watch must start with a reset.
func (w *Watcher) matchToken(ctx context.Context, bucket uint64) error {
	for bucket != bucketid.Stable(w.options.Bucket) {
		switch found, err := w.findSuccessor(ctx); {
		case err != nil:
			return err
		case found: // the token may be newer than the handle
			w.useNewestHandle()
		case w.options.Ref != nil && w.options.Ref.IsReplacement(w.options.Bucket):
			// The catalogue does not list a name's earlier contents, but a reset is safe after any token.
			w.replaced = true
			return nil
		case w.options.Ref != nil && bucketid.Of(bucket) == bucketid.Of(w.options.Bucket): // a rename was reversed
			w.replaced = true
			return nil
		default:
			return fmt.Errorf("%w: the token is of another bucket, or of one that was deleted", kv.ErrInvalid)
		}
	}
	return nil
}
