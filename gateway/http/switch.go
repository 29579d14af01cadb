package httpapi

import (
	"cmp"
	"fmt"
	"net/http"

	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/kv"
)

func replaceBucket(c *request) error {
	if c.query.Has("keep_as") && c.query.Get("keep_as") == "" { // probably an unset variable
		return fmt.Errorf("%w: keep_as is empty; give it a name, or omit it to delete the old contents", kv.ErrInvalid)
	}
	return c.switchBucket(replacement(c))
}

func renameBucket(c *request) error { return c.switchBucket(renaming(c)) }

func replacement(c *request) wire.BucketRequest {
	o := kv.ReplaceOptions{KeepAs: c.query.Get("keep_as"), AllowEmpty: c.flag("allow_empty")}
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
func (c *request) switchBucket(r wire.BucketRequest) (err error) {
	ctx, cancel := c.context()
	defer cancel()
	if c.attempt != nil {
		r.ID = c.attempt.Bucket
	} else if r.ID, err = c.h.cfg.Store.Buckets.OpenBucket(ctx, r.Source); err != nil {
		return err
	}
	err = c.h.cfg.Store.Switch(ctx, r)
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
