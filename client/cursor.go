package client

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"

	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/internal/bucketid"
	"github.com/manykv/manykv/internal/numbering"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// A cursor is the smallest hash of its page. Hashes depend on the bucket's ID, so in other contents or another cluster, it
// would skip keys. A cursor therefore ends in a tag of the handle instead of the hash's lowest bits.

// tagMask selects the tag. One in 16 million foreign cursors has the right one by chance. The 26 bits between the slot
// and the tag are enough to divide billions of keys with the same hash tag into pages.
const tagMask = 1<<24 - 1

// cursorFormat describes the cursors of one handle.
type cursorFormat struct {
	handle, tag uint64
	m           *sharding.Map // identifies the cluster
	replacement bool          // the name has had other contents
}

func (b *Bucket) cursors() cursorFormat {
	handle := b.handle()
	return cursorsOf(handle, b.conn.coord.Map(), b.ref.IsReplacement(handle))
}

func cursorsOf(handle uint64, m *sharding.Map, replacement bool) cursorFormat {
	f := cursorFormat{handle: handle, m: m, replacement: replacement}
	f.tag = f.tagOf(bucketid.FirstGeneration)
	if replacement {
		f.tag = f.tagOf(bucketid.Generation(handle))
	}
	return f
}

func (f cursorFormat) tagOf(generation uint8) uint64 {
	return 1 + sharding.Hash(numbering.Unique(f.handle, f.m), []byte{generation})%tagMask
}

// accepts reports whether a cursor belongs to the contents. After a rename is reversed, it may have the tag of any
// earlier generation.
func (f cursorFormat) accepts(cursor uint64) bool {
	for generation := uint8(bucketid.FirstGeneration); !f.replacement && generation < bucketid.Generation(f.handle); generation++ {
		if cursor&tagMask == f.tagOf(generation) {
			return true
		}
	}
	return cursor == 0 || cursor&tagMask == f.tag
}

func (f cursorFormat) ofHash(hash uint64) uint64 { return hash&^tagMask | f.tag }

func (f cursorFormat) ofKey(key string) uint64 { return f.ofHash(sharding.HashString(f.handle, key)) }

// page makes a page of the keys before the hash next. It leaves out those at which the next cursor starts.
func (f cursorFormat) page(keys []string, next uint64) (p Page, rest []string) {
	if next == 0 {
		return Page{Keys: keys, Next: next}, nil
	}
	n := len(keys)
	for n > 0 && f.ofKey(keys[n-1]) == f.ofHash(next) {
		n--
	}
	return Page{Keys: keys[:n:n], Next: f.ofHash(next)}, keys[n:]
}

// Cursor returns the cursor with which ListKeys and Pages start at a key. Rarely, several keys have the same one. To resume a
// listing within a page, use the same Pinned bucket for the listing and for Cursor.
//
// Until a call has looked a Client.LazyBucket up, its hashes are unknown, so Cursor returns 0: the listing
// starts at the beginning.
func (b *Bucket) Cursor(key string) uint64 {
	if b.handle() == 0 {
		return 0
	}
	return b.cursors().ofKey(key)
}

// firstHash returns the hash at which a cursor starts in a pinned bucket.
func (b *Bucket) firstHash(ctx context.Context, cursor uint64) (uint64, error) {
	if err := b.awaitHandle(ctx); err != nil {
		return 0, err
	}
	if b.cursors().accepts(cursor) {
		return cursor &^ tagMask, nil
	}
	// The cursor may be newer than the handle. The caller starts over if the lookup finds other contents.
	ctx, cancel := b.c.deadline(ctx)
	defer cancel()
	if err := b.ref.Refresh(ctx, b.level, b.handle()); err != nil && !errors.Is(err, kv.ErrNoSuchStore) {
		return 0, err
	}
	return 0, fmt.Errorf("%w: cursor %d is not from the current contents of %q; list them from the start", ErrBucketReplaced, cursor, b.name)
}

// listPage is ListKeys for a pinned bucket.
func (b *Bucket) listPage(ctx context.Context, cursor uint64) (_ Page, err error) {
	from, err := b.firstHash(ctx, cursor)
	if err != nil {
		return Page{}, err
	}
	ctx, call := b.begin(ctx, "list-keys", 0)
	defer call.end(&err)
	found, err := withHandle(ctx, b, b.level, func(handle uint64) (Page, error) {
		keys, next, err := b.reads.List(ctx, handle, from)
		return Page{Keys: keys, Next: next}, err
	})
	if err != nil {
		return Page{}, err
	}
	page, rest := b.cursors().page(found.Keys, found.Next)
	if len(page.Keys) == 0 && len(rest) > 0 {
		return Page{}, fmt.Errorf("%w: more keys than fit in a page have nearly the same hash", kv.ErrTooLarge)
	}
	return page, nil
}

// pages is Pages for a pinned bucket.
func (b *Bucket) pages(ctx context.Context, prefix string, cursor uint64) iter.Seq2[Page, error] {
	return func(yield func(Page, error) bool) {
		from, err := b.firstHash(ctx, cursor)
		if err != nil {
			yield(Page{}, err)
			return
		}
		b.cursors().yieldPages(b.search(ctx, from, coordinator.Filter{Prefix: prefix}), yield)
	}
}

// yieldPages passes on the results of a search, and moves the keys that a page leaves out to the next one.
func (f cursorFormat) yieldPages(search iter.Seq2[coordinator.Page, error], yield func(Page, error) bool) {
	var page Page
	var rest []string
	for found, err := range search {
		if err != nil {
			yield(Page{}, err)
			return
		}
		page, rest = f.page(slices.Insert(found.Keys, 0, rest...), found.Next)
		if len(page.Keys) > 0 && !yield(page, nil) {
			return
		}
	}
	if len(rest) > 0 {
		yield(Page{Keys: rest}, nil)
	}
}
