package httpapi

import (
	"cmp"
	"context"
	"encoding/base64"
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/coordinator/scan"
	"github.com/manykv/manykv/internal/bucketid"
	"github.com/manykv/manykv/internal/codec"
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
	return c.byHash(list, r.Prefix, cursor, limit)
}

func badCursor(cursor string) error {
	return fmt.Errorf("%w cursor %.40q, want the field next of the previous page", kv.ErrInvalid, cursor)
}

func (c *request) foreignCursor() error {
	return fmt.Errorf("%w: the cursor belongs to another bucket, or %q was replaced, restored or recreated: start again without a cursor", kv.ErrInvalid, c.bucket)
}

// A cursor is the smallest hash of its page. Hashes depend on the bucket's ID, so in a replaced or recreated
// bucket, the same cursor would skip keys. Cursors therefore end in a tag of that ID
// instead of the hash's lowest bits. They cannot be longer, because the adapter for guests reads them as 64 bits.

// cursorFormat describes the cursors of one handle.
type cursorFormat struct {
	mask, tag uint64 // the bits that the tag takes, and their value
	suffix    string // ends the cursors of listings in key order
}

// cursorsOf returns that format. Nodes of format 20 expect some cursors without a tag or suffix.
func cursorsOf(handle uint64, m *sharding.Map, version int) (f cursorFormat) {
	number := bucketid.Stable(handle)
	if version >= codec.CursorsVersion {
		number = numbering.Unique(handle, m)
	}

	all := version >= codec.CursorsVersion || bucketid.Generation(handle) > bucketid.FirstGeneration
	if all || numbering.IsTimed(handle) {
		f.mask, f.tag = math.MaxUint16, 1+number%math.MaxUint16
	}
	if all {
		f.suffix = "." + strconv.FormatUint(number, 36)
	}
	return f
}

func (c *request) cursors() cursorFormat {
	return cursorsOf(c.handle, c.h.cfg.Store.Map(), c.h.cfg.Store.Format())
}

// byHash returns a page of keys, ordered by their hashes.
func (c *request) byHash(list scan.ListFunc, prefix, cursor string, limit int) (Keys, error) {
	from, err := strconv.ParseUint(cmp.Or(cursor, "0"), 16, 64)
	if err != nil {
		return Keys{}, badCursor(cursor)
	}
	f := c.cursors()
	p := hashPage{cursors: f, bucket: c.handle, keys: []string{}, first: from &^ f.mask, next: from &^ f.mask}
	for until := time.Now().Add(listTime); ; {
		more, err := list(c.r.Context(), p.next, coordinator.Filter{Prefix: prefix})
		if err != nil { // comes first, because the cached handle may be older than the cursor's
			return Keys{}, err
		}
		if from != 0 && from&f.mask != f.tag {
			return Keys{}, c.foreignCursor()
		}
		p.keys, p.next = append(p.keys, more.Keys...), more.Next
		if p.next == 0 || len(p.keys) >= limit || time.Now().After(until) {
			return p.cut(limit)
		}
	}
}

// hashPage has the keys with hashes from first on, and before next. next is 0 at the end of the bucket.
type hashPage struct {
	cursors             cursorFormat
	bucket, first, next uint64
	keys                []string
}

// cut shortens the page to a limit, and adds the cursor of the next one. Keys that a cursor cannot separate stay together.
func (p *hashPage) cut(limit int) (Keys, error) {
	mask, tag := p.cursors.mask, p.cursors.tag
	position := func(i int) uint64 { return sharding.HashString(p.bucket, p.keys[i]) &^ mask }
	n, next := min(limit, len(p.keys)), p.next&^mask
	for n < len(p.keys) && position(n) == position(n-1) {
		n++
	}
	switch {
	case n < len(p.keys):
		next = position(n)
	case p.next == 0:
		return Keys{Keys: p.keys}, nil
	case next == p.first && mask != 0:
		return Keys{}, fmt.Errorf("%w: more keys than fit in a page have nearly the same hash", kv.ErrTooLarge)
	}
	for n > 0 && position(n-1) == next { // the next page begins with these
		n--
	}
	return Keys{Keys: p.keys[:n], Next: strconv.FormatUint(next|tag, 16)}, nil
}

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
		position, _, _ := strings.Cut(cursor, ".")
		encoded, ok := strings.CutPrefix(position, keyCursor)
		from, err := base64.RawURLEncoding.DecodeString(encoded)
		if !ok || err != nil || len(from) == 0 {
			return Keys{}, badCursor(cursor)
		}
		if cursor != position+c.cursors().suffix {
			return Keys{}, c.foreignCursor()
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
		found.Next = keyCursor + base64.RawURLEncoding.EncodeToString([]byte(found.Keys[limit])) + c.cursors().suffix
		found.Keys = found.Keys[:limit]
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
