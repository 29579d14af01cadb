package httpapi

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/coordinator/scan"
	"github.com/manykv/manykv/internal/config"
	"github.com/manykv/manykv/kv"
)

// Buckets is the response to listBuckets.
type Buckets struct {
	Buckets []string     `json:"buckets"`
	Sizes   []BucketSize `json:"sizes,omitzero" doc:"If requested: the sizes of these buckets, in the same order."`
}

// BucketSize is the size of a bucket in a list.
type BucketSize struct {
	kv.BucketSize
	QuotaText string `json:"quota_text,omitempty" doc:"The quota as a decimal string, which JavaScript does not round."`
}

// quotaText returns a quota as a string; "" if there is none. Unlike real sizes, it may exceed 2^53.
func quotaText(quota int64) string {
	if quota == 0 {
		return ""
	}
	return strconv.FormatInt(quota, 10)
}

// Bucket has the properties of a bucket.
type Bucket struct {
	Name string `json:"name"`
	bucketOptions
	Indexing int `json:"indexing,omitempty" doc:"The number of shards that are still building the index; missing if it is complete."`

	Keys      *int64 `json:"keys,omitempty" doc:"The number of keys. It is missing, like bytes, estimated and quota, without sizes=true, or if the size is not available."`
	Bytes     *int64 `json:"bytes,omitempty" doc:"The size of the keys and values, counted once and before compression."`
	Estimated *bool  `json:"estimated,omitempty" doc:"Whether keys and bytes come from a sample."`
	Quota     int64  `json:"quota,omitempty" doc:"The size in bytes from which writes that add data are refused; missing if there is none."`
	QuotaText string `json:"quota_text,omitempty" doc:"The quota as a decimal string, which JavaScript does not round."`
}

// bucketOptions is kv.BucketOptions as responses have it.
type bucketOptions struct {
	HashTags bool `json:"hash_tags" doc:"Whether keys with the same text in braces can be changed together."`
	OneSlot  bool `json:"one_slot,omitempty" doc:"Whether all keys share one slot, so that any of them can be changed together; missing if they don't."`
	Spread   bool `json:"spread,omitempty" doc:"Whether the bucket was explicitly created without one slot; missing if it was not."`
	Ordered  bool `json:"ordered,omitempty" doc:"Whether the bucket has an index of its keys in byte order; missing if it has none."`
}

// listBuckets responds with the buckets that the client may read.
func listBuckets(c *request) error {
	ctx, cancel := c.context()
	defer cancel()
	order := cmp.Or(c.query.Get("sort"), "name")
	if order != "name" || c.flag("sizes") {
		return c.listSizes(ctx, order)
	}
	names, err := c.h.cfg.Store.Buckets.ListBuckets(ctx)
	if err != nil {
		return err
	}
	names = slices.DeleteFunc(names, func(name string) bool { return !c.mayRead(name) })
	return c.ok(Buckets{Buckets: append([]string{}, names...)})
}

func (c *request) mayRead(bucket string) bool { return c.access.May(kv.RoleRead, bucket) }

// sizeOrders has the values of the parameter sort.
var sizeOrders = map[string]func(a, b kv.BucketSize) int{
	"name":  func(a, b kv.BucketSize) int { return cmp.Compare(a.Name, b.Name) },
	"keys":  func(a, b kv.BucketSize) int { return cmp.Compare(b.Keys, a.Keys) },
	"bytes": func(a, b kv.BucketSize) int { return cmp.Compare(b.Bytes, a.Bytes) },
}

func (c *request) listSizes(ctx context.Context, order string) error {
	if sizeOrders[order] == nil {
		return fmt.Errorf("%w: sort=%.40q, want name, keys or bytes", kv.ErrInvalid, order)
	}
	sizes, err := c.h.cfg.Store.Buckets.BucketSizes(ctx)
	if err != nil {
		return err
	}
	slices.SortStableFunc(sizes, sizeOrders[order])
	list := Buckets{Buckets: []string{}, Sizes: []BucketSize{}}
	for _, size := range sizes {
		if c.mayRead(size.Name) {
			list.Buckets = append(list.Buckets, size.Name)
			list.Sizes = append(list.Sizes, BucketSize{size, quotaText(size.Quota)})
		}
	}
	return c.ok(list)
}

// sizeTime limits the wait for a bucket's size, which leaves time for a node that hangs to be skipped.
const sizeTime = 2 * time.Second

// showBucket responds with a bucket's properties. Its size must be asked for, because that involves all nodes, and
// WebAssembly components open a bucket this way for every request that they serve.
func showBucket(c *request) error {
	ctx, cancel := c.context()
	defer cancel()
	info, err := c.h.cfg.Store.Buckets.BucketInfo(ctx, c.bucket)
	if err != nil {
		return err
	}
	b := Bucket{Name: c.bucket, bucketOptions: bucketOptions(info.BucketOptions), Indexing: info.Indexing}
	if !c.flag("sizes") {
		return c.ok(b)
	}
	ctx, stop := context.WithTimeout(ctx, sizeTime)
	defer stop()
	if size, err := c.h.cfg.Store.Buckets.BucketSize(ctx, c.bucket); err == nil {
		b.Keys, b.Bytes = &size.Keys, &size.Bytes
		b.Estimated = &size.Estimated
		b.Quota, b.QuotaText = size.Quota, quotaText(size.Quota)
	}
	return c.ok(b)
}

// createBucket creates a bucket. It succeeds if the bucket exists with the requested options, unless the
// request has If-None-Match.
func createBucket(c *request) error {
	o := kv.BucketOptions{HashTags: c.flag("hash_tags"), OneSlot: c.flag("one_slot"), Spread: c.flag("spread"), Ordered: c.flag("ordered")}
	ctx, cancel := c.context()
	defer cancel()
	store, err := c.buckets()
	if err != nil {
		return err
	}
	err = store.CreateBucketWith(ctx, c.bucket, o)
	if !errors.Is(err, kv.ErrExists) {
		return c.empty(http.StatusCreated, err)
	}
	if c.onlyIfAbsent() {
		return newProblem(http.StatusPreconditionFailed, "exists", "bucket %q already exists", c.bucket)
	}
	has, err := c.h.cfg.Store.Buckets.BucketInfo(ctx, c.bucket)
	switch {
	case err != nil:
		return err
	case o.OneSlot && !has.OneSlot, o.Spread && has.OneSlot:
		return newProblem(http.StatusConflict, "exists", "the bucket exists with one_slot=%v; 'manykv bucket set' changes that", has.OneSlot)
	case has.HashTags != (o.HashTags || o.Spread) && !has.OneSlot: // the same request may have created it, with one slot by default
		return newProblem(http.StatusConflict, "exists", "the bucket exists with hash_tags=%v, which cannot change", has.HashTags)
	case has.Ordered != o.Ordered && c.query.Get("ordered") != "": // a client that does not ask works with both
		return newProblem(http.StatusConflict, "exists", "the bucket exists with ordered=%v; PATCH changes that", has.Ordered)
	}
	c.action = "" // nothing has changed, and programs do this whenever they start
	c.w.WriteHeader(http.StatusNoContent)
	return nil
}

// changeBucket sets a bucket's quota, whether it is ordered, or both.
func changeBucket(c *request) error {
	quota, ordered := c.query.Get("quota"), c.query.Get("ordered")
	if quota == "" && ordered == "" {
		return fmt.Errorf("%w: nothing to change, want ?ordered=true, ?ordered=false or ?quota=SIZE", kv.ErrInvalid)
	}
	ctx, cancel := c.context()
	defer cancel()
	store, err := c.buckets()
	if err != nil {
		return err
	}
	if quota != "" {
		err = c.setQuota(ctx, store, quota)
	}
	if err == nil && ordered != "" {
		err = store.SetOrdered(ctx, c.bucket, c.flag("ordered"))
		if err != nil && quota != "" && !errors.Is(err, kv.ErrNoSuchStore) {
			return fmt.Errorf("%w: the quota is set, but setting ordered failed: %w", kv.ErrUnknown, err)
		}
	}
	return c.empty(http.StatusNoContent, err)
}

func (c *request) setQuota(ctx context.Context, store buckets, quota string) error {
	if err := c.access.Needs(kv.RoleAdmin, kv.AllBuckets); err != nil { // otherwise a team could raise its own
		return err
	}
	bytes, err := config.Size(quota)
	if err != nil || bytes < 0 {
		return fmt.Errorf("%w: quota=%.40q, want a number of bytes, a size such as 10GiB, or 0 for none", kv.ErrInvalid, quota)
	}
	return store.SetQuota(ctx, c.bucket, bytes)
}

func deleteBucket(c *request) error {
	ctx, cancel := c.context()
	defer cancel()
	drop := c.h.cfg.Store.Buckets.DeleteBucket
	if c.attempt != nil {
		drop = c.attempt.DeleteBucket
	}
	err := drop(ctx, c.bucket)
	if err == nil {
		c.h.names.Forget(c.bucket)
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
	n, err := countKeys(c.r.Context(), list, f)
	if err != nil {
		return err
	}
	c.tellAge()
	return c.ok(Count{n})
}

// countKeys counts the keys that pass a filter.
func countKeys(ctx context.Context, list scan.ListFunc, f coordinator.Filter) (n int, _ error) {
	f.Count = true
	for walk := scan.NewWalk(list, f, 0, 0); !walk.Done(); {
		page, err := walk.Next(ctx)
		if err != nil {
			return 0, err
		}
		n += page.Count
	}
	return n, nil
}
