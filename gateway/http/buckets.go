package httpapi

import (
	"errors"
	"fmt"
	"net/http"
	"slices"

	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/coordinator/scan"
	"github.com/manykv/manykv/kv"
)

// Buckets is the response to listBuckets.
type Buckets struct {
	Buckets []string `json:"buckets"`
}

// Bucket has the properties of a bucket.
type Bucket struct {
	Name     string `json:"name"`
	HashTags bool   `json:"hash_tags" doc:"Whether keys with the same text in braces can be changed together."`
	Ordered  bool   `json:"ordered,omitempty" doc:"Whether the bucket has an index of its keys in byte order; missing if it has none."`
	Indexing int    `json:"indexing,omitempty" doc:"The number of shards that are still building the index; missing if it is complete."`
}

// listBuckets responds with the buckets that the client may read.
func listBuckets(c *request) error {
	ctx, cancel := c.context()
	defer cancel()
	names, err := c.h.cfg.Store.Buckets.ListBuckets(ctx)
	if err != nil {
		return err
	}
	names = slices.DeleteFunc(names, func(name string) bool { return !c.access.May(kv.RoleRead, name) })
	return c.ok(Buckets{append([]string{}, names...)})
}

func showBucket(c *request) error {
	ctx, cancel := c.context()
	defer cancel()
	info, err := c.h.cfg.Store.Buckets.BucketInfo(ctx, c.bucket)
	if err != nil {
		return err
	}
	return c.ok(Bucket{Name: c.bucket, HashTags: info.HashTags, Ordered: info.Ordered, Indexing: info.Indexing})
}

// createBucket creates a bucket. It succeeds if the bucket exists with the requested options.
func createBucket(c *request) error {
	tags, ordered := c.flag("hash_tags"), c.flag("ordered")
	ctx, cancel := c.context()
	defer cancel()
	err := c.h.cfg.Store.Buckets.CreateBucketWith(ctx, c.bucket, kv.BucketOptions{HashTags: tags, Ordered: ordered})
	if !errors.Is(err, kv.ErrExists) {
		return c.empty(http.StatusCreated, err)
	}
	has, err := c.h.cfg.Store.Buckets.BucketInfo(ctx, c.bucket)
	switch {
	case err != nil:
		return err
	case has.HashTags != tags:
		return newProblem(http.StatusConflict, "exists", "the bucket exists with hash_tags=%v, which cannot change", has.HashTags)
	case has.Ordered != ordered && c.query.Get("ordered") != "": // a client that does not ask works with both
		return newProblem(http.StatusConflict, "exists", "the bucket exists with ordered=%v; PATCH changes that", has.Ordered)
	}
	c.w.WriteHeader(http.StatusNoContent)
	return nil
}

// changeBucket makes a bucket ordered, or removes that option.
func changeBucket(c *request) error {
	if c.query.Get("ordered") == "" {
		return fmt.Errorf("%w: nothing to change, want ?ordered=true or ?ordered=false in the URL", kv.ErrInvalid)
	}
	ctx, cancel := c.context()
	defer cancel()
	return c.empty(http.StatusNoContent, c.h.cfg.Store.Buckets.SetOrdered(ctx, c.bucket, c.flag("ordered")))
}

func deleteBucket(c *request) error {
	ctx, cancel := c.context()
	defer cancel()
	err := c.h.cfg.Store.Buckets.DeleteBucket(ctx, c.bucket)
	if err == nil {
		c.h.opened.Delete(c.bucket)
	}
	return c.empty(http.StatusNoContent, err)
}

// Count is the response to :count.
type Count struct {
	Count int `json:"count"`
}

// count counts the selected keys, one shard at a time.
func count(c *request) error {
	list := c.lister()
	r, bounded, err := c.selected()
	f := coordinator.Filter{Prefix: r.Prefix, Order: coordinator.AnyOrder}
	if err == nil && bounded {
		f, err = scan.RangeFilter(r), c.needOrder(list)
	}
	if err != nil {
		return err
	}
	f.Count = true
	n := 0
	for walk := scan.NewWalk(list, f, 0, 0); !walk.Done(); {
		page, err := walk.Next(c.r.Context())
		if err != nil {
			return err
		}
		n += page.Count
	}
	c.tellAge()
	return c.ok(Count{n})
}
