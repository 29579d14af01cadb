package httpapi

import (
	"context"
	"encoding/base64"
	"fmt"
	"strings"

	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/coordinator/scan"
	"github.com/manykv/manykv/kv"
)

// keyCursor begins the cursors of listings in key order. The first key of the next page follows, in base64. Other
// cursors are hexadecimal numbers.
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
