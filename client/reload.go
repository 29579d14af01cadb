package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/manykv/manykv/coordinator/reload"
	"github.com/manykv/manykv/internal/cause"
	"github.com/manykv/manykv/kv"
)

// ErrTooFewPairs means that the new contents of a bucket are empty, or smaller than kv.ReplaceOptions.MinPairs.
// errors.Is also matches kv.ErrInvalid.
var ErrTooFewPairs = reload.ErrTooFew

// ReloadOptions are the options of Reload. The zero value deletes the old contents, and requires 90% of their pairs.
type ReloadOptions struct {
	kv.ReplaceOptions
	// MinPairs is as in kv.ReplaceOptions, and takes precedence.
	MinPairs string
}

// Reload replaces all contents of a bucket, as `manykv import --replace` does. It creates a temporary bucket with the same
// options, the load, and calls fill with it. If fill returns nil and has written enough pairs, the load takes the name as in
// [Client.ReplaceBucket]. Readers see the old contents or the new, never a mixture. The bucket need not exist.
//
// All writes must have finished when fill returns, so close a [Writer] there and return its error.
//
// Only the switch fails with kv.ErrUnknown. It then either has not begun or finishes by itself, so the load stays. After any
// other error, or a panic of fill, the bucket is unchanged and Reload deletes the load. So if fill returns kv.ErrUnknown,
// Reload returns kv.ErrUnavailable.
//
// It is always safe to call again, but a second switch overwrites the contents in o.KeepAs.
// Later reloads delete the loads that a crash has left, after 12 hours.
//
// It needs the role admin for name, o.KeepAs and name+".load-*", which it checks before it calls fill.
func (c *Client) Reload(ctx context.Context, name string, o ReloadOptions, fill func(load *Bucket) error) (err error) {
	o.ReplaceOptions.MinPairs = cmp.Or(o.MinPairs, o.ReplaceOptions.MinPairs)
	note := func(text string) {
		c.cfg.Logger.Warn("an earlier load was not finished", "bucket", name, "detail", text)
	}
	load, err := reload.Begin(ctx, c, reload.Plan{Target: name, ReplaceOptions: o.ReplaceOptions, Note: note})
	if err != nil {
		return beforeSwitch(err)
	}
	switched := false // also set if the switch may have begun
	defer func() {    // also after a panic
		if switched {
			return
		}
		err = load.Unchanged(err)
		if failed := load.Delete(ctx); failed != nil && !errors.Is(failed, kv.ErrNoSuchStore) {
			err = fmt.Errorf("%w; the load %q may remain: %s", err, load.Bucket.Name(), failed.Error()) // without the class of failed
		}
	}()
	if err := fill(load.Bucket.Pinned()); err != nil {
		return beforeSwitch(err)
	}
	_, err = load.Publish(ctx, reload.Options{ReplaceOptions: o.ReplaceOptions, Patient: true})
	switched = err == nil || errors.Is(err, kv.ErrUnknown)
	return err
}

// beforeSwitch returns the error of a reload whose switch has not begun. An unknown write to the load leaves no doubt about
// the bucket. The result also hides that write from Client.Settle, whose success would pass for that of the reload.
func beforeSwitch(err error) error {
	if !errors.Is(err, kv.ErrUnknown) {
		return err
	}
	return fmt.Errorf("%w: %w", kv.ErrUnavailable, cause.Foreign(err))
}
