package httpapi

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"

	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/coordinator/admin"
	"github.com/manykv/manykv/coordinator/reload"
	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/kv"
)

func replaceBucket(c *request) error {
	if c.query.Has("keep_as") && c.query.Get("keep_as") == "" { // probably an unset variable
		return fmt.Errorf("%w: keep_as is empty; give it a name, or omit it to delete the old contents", kv.ErrInvalid)
	}
	if c.query.Has("min_pairs") && c.query.Get("min_pairs") == "" {
		return fmt.Errorf("%w: min_pairs is empty; give it a number or a percentage, or omit it", kv.ErrInvalid)
	}

	return c.switchBucket(replacement(c), func(r wire.BucketRequest) error {
		limit := func(context.Context) (context.Context, context.CancelFunc) { return c.context() }
		cluster := reload.Cluster{Buckets: c.h.cfg.Store.Switches, Limit: limit, Count: c.countContents}
		_, err := reload.Replace(c.r.Context(), cluster, r.Name, r.Source, reload.Options{ReplaceOptions: r.ReplaceOptions, Source: r.ID})

		if few, ok := errors.AsType[*reload.TooFewError](err); ok {
			return fmt.Errorf("%w; if they are complete, add min_pairs=%d", err, few.Pairs)
		} else if errors.Is(err, reload.ErrEmpty) {
			return fmt.Errorf("%w; to replace the bucket anyway, add allow_empty=true", err)
		}
		return err
	})
}

// countContents counts the pairs of a handle.
func (c *request) countContents(ctx context.Context, _ string, handle uint64) (int, error) {
	reads := c.h.cfg.Store.Reading(kv.Linearizable, nil)
	list := func(_ context.Context, cursor uint64, f coordinator.Filter) (coordinator.Page, error) {
		ctx, cancel := c.context()
		defer cancel()
		return reads.ListFiltered(ctx, handle, cursor, f)
	}
	return countKeys(ctx, list, coordinator.Filter{Order: coordinator.AnyOrder})
}

func renameBucket(c *request) error {
	return c.switchBucket(renaming(c), func(r wire.BucketRequest) error {
		ctx, cancel := c.context()
		defer cancel()
		return admin.Switch(ctx, c.h.cfg.Store.Switches, r)
	})
}

func replacement(c *request) wire.BucketRequest {
	o := kv.ReplaceOptions{KeepAs: c.query.Get("keep_as"), AllowEmpty: c.flag("allow_empty"), MinPairs: c.query.Get("min_pairs")}
	return wire.BucketRequest{Op: wire.BucketReplace, Name: c.bucket, Source: c.query.Get("with"), ReplaceOptions: o}
}

func renaming(c *request) wire.BucketRequest {
	return wire.BucketRequest{Op: wire.BucketRename, Name: c.query.Get("to"), Source: c.bucket}
}

// switchNames returns the names that a switch affects. One may repeat.
func switchNames(r wire.BucketRequest) []string {
	return []string{r.Name, r.Source, cmp.Or(r.KeepAs, r.Name)}
}

// checkSwitch returns an error unless all names are valid, and the client is an admin of each.
func (c *request) checkSwitch(r wire.BucketRequest) error {
	for _, name := range switchNames(r) {
		if err := kv.CheckBucketName(name); err != nil {
			return err
		}
		if err := c.access.Needs(kv.RoleAdmin, name); err != nil {
			return err
		}
	}
	return nil
}

// switchBucket gives a bucket another name. All attempts with an Idempotency-Key use the source that the first one
// found, so a retry neither undoes a swap nor publishes the next load.
func (c *request) switchBucket(r wire.BucketRequest, send func(wire.BucketRequest) error) (err error) {
	ctx, cancel := c.context()
	defer cancel()
	if c.attempt != nil {
		r.ID = c.attempt.Bucket
	} else if r.ID, err = c.h.cfg.Store.Buckets.OpenBucket(ctx, r.Source); err != nil {
		return err
	}

	err = send(r)
	for _, name := range switchNames(r) {
		c.h.names.Forget(name) // so that even this client's stale reads see the change
	}
	return c.empty(http.StatusNoContent, err)
}

// describeSwitch returns the same fields for the audit trail as the native protocol has. It shortens names that are too long to be valid.
func describeSwitch(r wire.BucketRequest) (object, detail string) {
	if r.Op == wire.BucketRename {
		return fmt.Sprintf("%.255s", r.Name), fmt.Sprintf("from=%q", r.Source)
	}
	return r.Name, fmt.Sprintf("with=%.255q keep_as=%.255q", r.Source, r.KeepAs)
}
