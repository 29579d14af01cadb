package httpapi

import (
	"cmp"
	"context"
	"encoding/base64"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/coordinator/scan"
	"github.com/manykv/manykv/internal/numbering"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// Keys is a page of keys.
type Keys struct {
	Keys   []string `json:"keys"`
	Next   string   `json:"next,omitempty" doc:"The cursor of the next page; missing on the last page."`
	Sorted bool     `json:"sorted,omitempty" doc:"The keys of this and all following pages are in byte order, as the bucket is ordered."`
}

// listTime is how long a request keeps searching for keys when few have the prefix.
const listTime = time.Second

// listKeys responds with a page of keys.
func listKeys(c *request) error {
	limit := coordinator.PageKeys
	if text := c.query.Get("limit"); text != "" {
		var err error
		if limit, err = strconv.Atoi(text); err != nil || limit < 1 || limit > coordinator.PageKeys {
			return fmt.Errorf("%w: limit=%.40q, want 1 to %d", kv.ErrInvalid, text, coordinator.PageKeys)
		}
	}
	found, err := c.page(c.lister(), c.query.Get("cursor"), limit)
	if err != nil {
		return err
	}
	c.tellAge()
	return c.ok(found)
}

// page returns the keys at a cursor. A listing begins in key order if the bucket is ordered, and then keeps its order.
func (c *request) page(list scan.ListFunc, cursor string, limit int) (Keys, error) {
	r, sorted, err := c.selected()
	switch {
	case err != nil:
	case sorted || strings.HasPrefix(cursor, keyCursor):
		sorted, err = true, c.needOrder(list)
	case cursor == "":
		sorted, err = scan.IsOrdered(c.r.Context(), list)
	}
	switch {
	case err != nil:
		return Keys{}, err
	case sorted:
		return c.byKey(list, r, cursor, limit)
	}
	return c.byHash(c.reads(), r.Prefix, cursor, limit)
}

func badCursor(cursor string) error {
	return fmt.Errorf("%w cursor %.40q, want the field next of the previous page", kv.ErrInvalid, cursor)
}

// hashCursor is a position in a listing in hash order. Hashes depend on the bucket's ID, so in a restored or
// recreated bucket, the same hash would skip some keys and repeat others.
type hashCursor struct {
	hash   uint64 // the smallest hash of the page
	bucket uint64 // the bucket's ID; 0 if the cursor does not name it
}

// parseHashCursor reads "HASH-BUCKET" or "HASH", both in hexadecimal. "" is the beginning.
func parseHashCursor(cursor string) (at hashCursor, err error) {
	hash, bucket, bound := strings.Cut(cmp.Or(cursor, "0"), "-")
	at.hash, err = strconv.ParseUint(hash, 16, 64)
	if err == nil && bound {
		at.bucket, err = strconv.ParseUint(bucket, 16, 64)
	}
	if err != nil {
		return at, badCursor(cursor)
	}
	return at, nil
}

// belongsTo reports whether a listing of a bucket may have returned the cursor.
func (at *hashCursor) belongsTo(bucket uint64) bool {
	return at.hash == 0 || at.bucket == bucket || at.bucket == 0 && !numbering.IsTimed(bucket)
}

// String returns the field next of a page. It names the bucket only if no older node can be asked for the next page.
func (at *hashCursor) String() string {
	switch {
	case at.hash == 0:
		return ""
	case !numbering.IsTimed(at.bucket):
		return strconv.FormatUint(at.hash, 16)
	}
	return fmt.Sprintf("%x-%x", at.hash, at.bucket)
}

// byHash returns a page of keys, ordered by their hashes.
func (c *request) byHash(reads Reads, prefix, cursor string, limit int) (Keys, error) {
	at, err := parseHashCursor(cursor)
	if err != nil {
		return Keys{}, err
	}
	keys := []string{}
	for until := time.Now().Add(listTime); ; {
		err := c.inBucket(func(ctx context.Context, bucket uint64) error {
			page, err := reads.ListFiltered(ctx, bucket, at.hash, coordinator.Filter{Prefix: prefix})
			if err != nil { // comes first, because the cached ID may be older than the cursor's
				return err
			}
			if !at.belongsTo(bucket) {
				return fmt.Errorf("%w: the cursor belongs to another bucket, or %q was restored or recreated: start again without a cursor", kv.ErrInvalid, c.bucket)
			}
			keys = append(keys, page.Keys...)
			at = hashCursor{page.Next, bucket}
			return nil
		})
		if err != nil {
			return Keys{}, err
		}
		if at.hash == 0 || len(keys) >= limit || time.Now().After(until) {
			keys = at.cut(keys, limit)
			return Keys{Keys: keys, Next: at.String()}, nil
		}
	}
}

// cut shortens the page before the cursor to a limit, and moves the cursor back to its end. Keys with the same
// hash stay together.
func (at *hashCursor) cut(keys []string, limit int) []string {
	for i := limit; i < len(keys); i++ {
		if hash := sharding.HashString(at.bucket, keys[i]); hash != sharding.HashString(at.bucket, keys[i-1]) {
			at.hash = hash
			return keys[:i]
		}
	}
	return keys
}

// keyCursor begins the cursors of listings in key order. The first key of the next page follows, in base64. Other
// cursors begin with a hexadecimal number.
const keyCursor = "k"

// selected returns the keys that the query selects, and whether it has a bound, even an empty one.
func (c *request) selected() (r kv.Range, bounded bool, err error) {
	r = kv.Range{Prefix: c.query.Get("prefix"), From: c.query.Get("from"), To: c.query.Get("to")}
	if r.To != "" && r.From > r.To {
		return r, true, fmt.Errorf("%w: from=%.60q is after to=%.60q; keys are compared as bytes", kv.ErrInvalid, r.From, r.To)
	}
	return r, c.query.Has("from") || c.query.Has("to"), nil
}

// needOrder returns an error unless the bucket is ordered.
func (c *request) needOrder(list scan.ListFunc) error {
	ordered, err := scan.IsOrdered(c.r.Context(), list)
	if err == nil && !ordered {
		return fmt.Errorf("%w: bucket %q is not ordered, so it has no ranges; PATCH it with ?ordered=true to make it ordered", kv.ErrInvalid, c.bucket)
	}
	return err
}

// byKey returns a page of an ordered bucket's range. cursor is "" for the first page.
func (c *request) byKey(list scan.ListFunc, r kv.Range, cursor string, limit int) (Keys, error) {
	if cursor != "" {
		encoded, ok := strings.CutPrefix(cursor, keyCursor)
		from, err := base64.RawURLEncoding.DecodeString(encoded)
		if !ok || err != nil || len(from) == 0 {
			return Keys{}, badCursor(cursor)
		}
		r.From = max(r.From, string(from))
	}
	found := Keys{Keys: []string{}, Sorted: true}
	for keys, err := range scan.Range(c.r.Context(), c.h.cfg.Store.Map(), list, r, limit+1) {
		if err != nil {
			return Keys{}, err
		}
		found.Keys = append(found.Keys, keys...)
	}
	if len(found.Keys) > limit {
		found.Keys, found.Next = found.Keys[:limit], keyCursor+base64.RawURLEncoding.EncodeToString([]byte(found.Keys[limit]))
	}
	return found, nil
}

// lister returns a function that reads a page from one shard, and may be called concurrently. Each page may take as
// long as a call.
func (c *request) lister() scan.ListFunc {
	reads := c.reads()
	return func(wanted context.Context, cursor uint64, f coordinator.Filter) (page coordinator.Page, err error) {
		err = c.inBucket(func(ctx context.Context, bucket uint64) (err error) {
			ctx, stop := context.WithCancel(ctx)
			defer stop()
			defer context.AfterFunc(wanted, stop)()
			page, err = reads.ListFiltered(ctx, bucket, cursor, f)
			return err
		})
		return page, err
	}
}
