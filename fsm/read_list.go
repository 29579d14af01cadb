package fsm

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2"

	"github.com/manykv/manykv/fsm/internal/apply"
	"github.com/manykv/manykv/fsm/internal/layout"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// KeyOrder is the order in which a Listing wants its keys. The numbers are those of the protocol.
type KeyOrder uint8

const (
	// ByHash is the order in which pairs are stored.
	ByHash KeyOrder = iota
	// ByKey is byte order. The bucket must be ordered.
	ByKey
	// AnyOrder is ByKey if the store has the bucket's index, or if Listing.From continues a sorted
	// page. Otherwise it is ByHash.
	AnyOrder
)

// Listing selects the keys of a bucket that List returns, and limits their number.
//
// Keys are stored in the order of their hashes, so without an index a listing must examine all keys of
// the bucket. MaxRows and MaxRead keep each call short, however rare the matching keys are.
type Listing struct {
	Bucket   uint64
	Cursor   uint64 // the smallest hash to list
	Prefix   string // selects keys that begin with it
	Count    bool   // counts keys instead of returning them
	Expiring bool   // with Count: also counts keys that expire
	Order    KeyOrder

	// Now is the shard's time by a clock, which may be ahead of its entries. If a key has expired only by then,
	// a Stale listing leaves it out, and any other returns ErrOverdue.
	Now   uint64
	Stale bool

	// For sorted pages:
	From, To string // as in kv.Range
	Until    uint64 // selects only smaller hashes; 0 means no limit

	MaxKeys, MaxBytes int // limits for the number and total size of the keys returned
	MaxRows, MaxRead  int // pairs to examine, and their bytes including values; 0 means no limit
}

// Page is the result of a Listing. The last page of a shard that has been split says where its slots end:
// the caller may expect the child's keys from it, too.
type Page struct {
	Keys  []string
	Count int    // number of keys, if Listing.Count is set
	Next  uint64 // the cursor of the next page; 0 if the shard has no further key and was never split

	// For Listing.Expiring: how many of the keys expire, and the sum of their remaining TTLs in ms.
	Expiring int
	TTLs     uint64

	// A sorted page has the selected keys whose hashes are before Next and which are smaller than NextKey;
	// "" means all. The rest takes two listings: these hashes from NextKey on, and those from Next on.
	Sorted  bool
	NextKey string
}

// ErrOverdue means that a pair has expired by the clock, but that no entry has said so yet.
var ErrOverdue = errors.New("the expiry of a key has not been committed yet")

// errUnordered is the error of a listing by key in other buckets.
var errUnordered = fmt.Errorf("%w: the bucket is not ordered; only ordered buckets can be listed by range", kv.ErrInvalid)

// List returns keys of a bucket, sorted by hash and then by key unless the page is Sorted. It returns kv.ErrNoSuchStore if
// the bucket was dropped, and ErrNotOwner if the cursor is after the shard's slots. If the shard was
// split, its last page continues with the first hash after its slots, because the caller may not know
// the new shard yet.
//
// A page never ends between two keys with the same hash, so the cursor, which is a hash, is
// unambiguous: a key that exists throughout the listing is listed once, whatever is written
// meanwhile. A page has at most MaxKeys keys of at most MaxBytes bytes in total, except that keys
// with the same hash may exceed MaxKeys. Because such keys can be crafted, List returns
// kv.ErrTooLarge if they exceed MaxBytes.
//
// A page is read from one state of the shard, which is at or after the shard's position when List
// was called, and at the shard's time of that call, as in Get. Different pages may come from
// different states. ctx limits only the wait for a permit to read the disk.
func (d *Data) List(ctx context.Context, l *Listing) (found Page, err error) {
	if err := d.store.acquire(); err != nil {
		return Page{}, err
	}
	defer d.store.release()
	now, ends := d.Time(), d.Due() != NoEnd // if no expiry will ever be due, no current pair has one
	if err := d.drain(); err != nil {
		return Page{}, err
	}
	release, err := d.admitListing(ctx)
	if err != nil {
		return Page{}, err
	}
	defer release()
	it, a, err := d.iterate(nil)
	if err != nil {
		return Page{}, err
	}
	defer d.store.reads.End(d.store.reads.Begin())
	defer func() {
		if closeErr := it.Close(); err == nil && closeErr != nil { // includes the iterator's own error
			err = fmt.Errorf("fsm: listing shard %d: %w", d.shard, closeErr)
		}
		if damage := d.Damage(); damage != nil { // an iterator forgets its error at the next seek
			found, err = Page{}, damage
		}
	}()
	if err := d.readable(l.Bucket); err != nil { // not earlier: see drop
		return Page{}, err
	}
	if slot := sharding.SlotOf(l.Cursor); slot > a.Owned.Last {
		return Page{}, apply.NotOwned(a, d.shard, slot)
	}
	ordered := d.Order(l.Bucket).Ordered
	if l.Order == ByKey && !ordered {
		return Page{}, errUnordered
	}
	s := search{Listing: l, now: now}
	if l.Stale {
		s.now = max(now, l.Now)
	}
	if err := d.fill(&s, it, a, ordered, ends); errors.Is(err, kv.ErrTooLarge) {
		return Page{}, err
	} else if err != nil {
		return Page{}, fmt.Errorf("fsm: listing shard %d: %w", d.shard, err)
	}
	if s.overdue {
		return Page{}, ErrOverdue
	}
	if s.found.Next == 0 && len(d.Children()) > 0 {
		s.found.Next = a.Owned.Next()
	}
	return s.found, nil
}

// fill fills a page, from the index if that helps. expiries means that pairs may have an expiry.
func (d *Data) fill(s *search, it *pebble.Iterator, a *layout.Area, ordered, expiries bool) (err error) {
	indexed := false
	if ordered {
		if indexed, err = d.hasIndex(it, a, s.Bucket); err != nil {
			return err
		}
	}
	switch {
	case indexed && s.Order != ByHash:
		return s.byKey(it, d.shard)
	case s.Order == ByKey || s.Order == AnyOrder && s.From != "":
		return s.byKeyUnindexed(it, a, expiries)
	case indexed && s.Prefix != "":
		if done, err := s.byHashIndexed(it, d.shard); done || err != nil {
			return err
		}
	}
	return s.eachPair(it, a, expiries, s.look)
}

// eachPair calls look for the pairs from the cursor on. If look returns true, the page ends before that hash.
func (s *search) eachPair(it *pebble.Iterator, a *layout.Area, expiries bool, look func(hash uint64, key []byte, size int, expiry uint64) (bool, error)) error {
	start, end := a.Pairs(s.Bucket)
	it.SetBounds(start, end)
	for it.SeekGE(binary.BigEndian.AppendUint64(start[:layout.BucketBytes], s.Cursor)); it.Valid(); it.Next() {
		hash, key, err := splitPairKey(it.Key())
		if err != nil {
			return err
		}
		value := it.LazyValue()
		expiry := uint64(0)
		if expiries {
			if expiry, err = expiryOfRow(&value); err != nil {
				return err
			}
		}
		if full, err := look(hash, key, layout.PairBytes+len(key)+value.Len(), expiry); full || err != nil {
			s.found.Next = hash
			return err
		}
	}
	return nil
}

// expiryOfRow returns when the pair of a row expires; 0 means never.
func expiryOfRow(value *pebble.LazyValue) (uint64, error) {
	row, _, err := value.Value(nil)
	if err != nil {
		return 0, err
	}
	p, err := layout.SplitPair(row)
	return p.End, err
}

// search collects a page.
type search struct {
	*Listing
	now     uint64 // the shard's time
	found   Page
	overdue bool // a pair has expired by Listing.Now, but not by now

	hash       uint64 // hash of the last pair examined
	rows, read int    // number and bytes of the pairs examined
	bytes      int    // total size of the keys found
	whole      int    // how many of the keys found have smaller hashes than the last pair
}

// look examines a pair of the given size and expiry, and adds it to the page if it matches and has
// not expired. Pairs arrive in the order of their hashes. look returns true if the page ended
// before the pairs with this hash.
func (s *search) look(hash uint64, key []byte, size int, expiry uint64) (full bool, err error) {
	if s.rows > 0 && hash != s.hash {
		s.whole = len(s.found.Keys)
		if s.whole >= s.MaxKeys && !s.Count || s.examinedEnough() {
			return true, nil
		}
	}
	s.hash = hash
	s.rows++
	s.read += size
	if !s.alive(expiry) || !s.hasPrefix(key) {
		return false, nil
	}
	s.add(key, expiry)
	if s.Count {
		return false, nil
	}
	switch over := s.bytes > s.MaxBytes; {
	case s.whole > 0 && (over || len(s.found.Keys) > s.MaxKeys):
		s.found.Keys = s.found.Keys[:s.whole]
		return true, nil
	case over:
		return false, fmt.Errorf("%w: the %d keys of hash %x, which one page has to hold, have more than %d bytes",
			kv.ErrTooLarge, len(s.found.Keys), hash, s.MaxBytes)
	default:
		return false, nil
	}
}

func (s *search) examinedEnough() bool {
	return s.MaxRows > 0 && s.rows >= s.MaxRows || s.MaxRead > 0 && s.read >= s.MaxRead
}

func (s *search) alive(expiry uint64) bool {
	s.overdue = s.overdue || s.now < expiry && expiry <= s.Now
	return expiry == 0 || expiry > s.now
}

func (s *search) hasPrefix(key []byte) bool {
	return len(key) >= len(s.Prefix) && string(key[:len(s.Prefix)]) == s.Prefix
}

// add adds a key to the page, or counts it.
func (s *search) add(key []byte, expiry uint64) {
	if !s.Count {
		s.found.Keys = append(s.found.Keys, string(key))
		s.bytes += len(key)
		return
	}
	s.found.Count++
	if s.Expiring && expiry != 0 {
		s.found.Expiring++
		s.found.TTLs += expiry - s.now
	}
}

// admitListing waits for the permits of a listing, and for the shard's rows.
func (d *Data) admitListing(ctx context.Context) (release func(), err error) {
	ctx, cancel := d.store.untilClosed(ctx)
	defer cancel()
	if release, err = d.store.permits.AdmitListing(ctx, d.awaitRows); err != nil {
		return nil, d.noPermit(ctx, err)
	}
	return release, nil
}
