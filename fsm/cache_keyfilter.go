package fsm

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"

	"github.com/manykv/manykv/fsm/internal/bloom"
	"github.com/manykv/manykv/fsm/internal/layout"
)

// A shard whose callers often ask for missing keys gets a key filter (shardmem/filter.go). A filter cannot forget deleted
// keys or grow, so this file also replaces it when that pays. Building one reads the whole shard, so the futile lookups
// must first have cost a part of that.

const (
	// reviewLookups is the number of futile lookups after which a shard asks TendCache whether it needs a new filter.
	reviewLookups = 1024
	// keyFilterShare is the fraction of a node's memory that the filters of all shards may use.
	keyFilterShare = 32
	// keyFilterBytes is the size of a new filter for each key, which leaves room for as many again.
	keyFilterBytes = 3
	// minFilterKeys keeps a small shard from outgrowing its filter again and again.
	minFilterKeys = 1 << 14
	// lookupBytes is how much a scan reads in the time of a futile lookup.
	lookupBytes = 1 << 10
	// eagerBuild is how much sooner a shard gets a filter if it has none, or has outgrown it. Otherwise
	// a new one may gain nothing.
	eagerBuild = 32
	// filterStepsPerCall limits how long other work of TendCache waits: for about a second.
	filterStepsPerCall = 32
)

// filterBuilds is the state from which a shard's next filter is planned and built.
type filterBuilds struct {
	futile atomic.Int64 // the lookups in Pebble that have found nothing since the last build

	// Only TendCache uses these fields.
	scanned  Place // where the scan for the successor continues
	reviewed int64 // the value of futile at the last review
	capacity int64 // the number of keys for which the newest filter was made
}

// keyFilterSize returns the size of the current filter.
func (d *Data) keyFilterSize() int64 {
	if f, _ := d.memory.Filters(); f != nil {
		return f.Bytes()
	}
	return 0
}

func (d *Data) discardKeyFilters() {
	d.buffer.pebbleMu.Lock()
	defer d.buffer.pebbleMu.Unlock()
	d.memory.DiscardFilters()
}

// noteFutileLookup is called when Pebble did not have a pair.
func (d *Data) noteFutileLookup() {
	if d.filterBuilds.futile.Add(1)%reviewLookups == 0 {
		d.store.due.cache.Raise()
	}
}

// tendKeyFilters builds the filters that are worth it, one after the other.
func (s *Store) tendKeyFilters(ctx context.Context) error {
	for range filterStepsPerCall {
		d := s.toFilter()
		if d == nil {
			return nil
		}
		s.sizeBlockCache(true)
		if err := errors.Join(d.filterStep(warmStepBytes), ctx.Err()); err != nil {
			return err
		}
	}
	s.due.cache.Raise()
	return nil
}

// toFilter returns the machine whose filter is being built, or begins one. It returns nil if none needs a filter.
func (s *Store) toFilter() *Data {
	machines := s.intactData()
	maxBytes := s.cfg.Memory / keyFilterShare / int64(len(machines)+1) // one of them may have two
	excess := -maxBytes * int64(len(machines))
	for _, d := range machines {
		excess += d.keyFilterSize()
	}
	for _, d := range machines {
		if bytes := d.keyFilterSize(); excess > 0 && bytes > maxBytes { // the node has gained shards
			excess -= bytes
			d.discardKeyFilters()
		}
		if _, next := d.memory.Filters(); next != nil {
			return d
		}
	}
	for _, d := range machines {
		if keys, due := d.keyFilterDue(); due && keys <= maxBytes { // less than a byte for each key would rule out too few
			d.beginKeyFilter(2*keys, min(keys*keyFilterBytes, maxBytes))
			return d
		}
	}
	return nil
}

// keyFilterDue reports whether a new filter would pay, and how many keys to expect.
func (d *Data) keyFilterDue() (keys int64, due bool) {
	k := &d.filterBuilds
	futile := k.futile.Load()
	if futile < max(reviewLookups, k.reviewed+k.reviewed/4) { // with many buckets, a review delays writes
		return 0, false
	}
	k.reviewed = futile
	sizes := make(map[uint64]BucketSize)
	if _, ok := d.AddSizes(sizes, nil); !ok {
		return 0, false
	}
	var bytes int64
	for _, size := range sizes {
		keys += size.Keys
		bytes += size.Bytes + size.Keys*scanRowBytes
	}
	if f, _ := d.memory.Filters(); f == nil || f.Count() > k.capacity {
		futile *= eagerBuild
	}
	return max(keys, minFilterKeys), futile*lookupBytes >= bytes
}

func (d *Data) beginKeyFilter(capacity, bytes int64) {
	k, f := &d.filterBuilds, bloom.New(bytes)
	k.scanned, k.capacity = firstPlace, capacity
	d.buffer.pebbleMu.Lock()
	defer d.buffer.pebbleMu.Unlock()
	d.memory.BeginFilter(f)
}

// filterStep adds the next pairs to the filter that is being built, and puts it into service after the last one.
func (d *Data) filterStep(maxBytes int) error {
	if err := d.store.acquire(); err != nil {
		return err
	}
	defer d.store.release()
	k := &d.filterBuilds
	_, f := d.memory.Filters()
	if f == nil {
		return nil
	}
	it, a, err := d.iterate(nil)
	if err == nil {
		k.scanned, err = addKeys(f, it, a, k.scanned, maxBytes)
		err = errors.Join(err, it.Close()) // includes the iterator's own error
	}
	if err == nil && k.scanned != "" {
		return nil
	}
	if err != nil {
		d.store.cfg.Logger.Warn("the keys of a shard could not be read into a filter", "shard", d.shard, "error", err)
	}
	k.futile.Store(0)
	k.reviewed = 0
	d.buffer.pebbleMu.Lock()
	defer d.buffer.pebbleMu.Unlock()
	d.memory.EndFilter(f, err == nil)
	return nil
}

// addKeys adds the keys of an area's pairs from a place on. It returns where to continue, or "" after the last pair.
func addKeys(f *bloom.Filter, it *pebble.Iterator, a *layout.Area, from Place, maxBytes int) (Place, error) {
	it.SetBounds(layout.ShardPrefix(a.Keyspace), keyspaceRows(a.Keyspace).End)
	read := 0
	for it.SeekGE(append(layout.ShardPrefix(a.Keyspace), from...)); skipForeign(a, it); it.Next() {
		at := it.Key()
		if len(at) < layout.PairBytes {
			return "", fmt.Errorf("key %x of a pair has %d bytes, want at least %d", at, len(at), layout.PairBytes)
		}
		if read >= maxBytes {
			return string(at[layout.ShardBytes:]), nil
		}
		f.Add(layout.HashOf(at))
		read += len(at) + len(it.Value()) + scanRowBytes
	}
	return "", it.Error()
}
