package fsm

import (
	"context"
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2"

	"github.com/manykv/manykv/fsm/internal/bloom"
	"github.com/manykv/manykv/fsm/internal/layout"
)

// Building a key filter reads the whole shard, so the futile lookups must first have cost a part of that.

const (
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
		excess += d.keyFilters.bytes()
	}
	for _, d := range machines {
		if bytes := d.keyFilters.bytes(); excess > 0 && bytes > maxBytes { // the node has gained shards
			excess -= bytes
			d.discardKeyFilters()
		}
		if d.keyFilters.next.Load() != nil {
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
	k := &d.keyFilters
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
	if f := k.current.Load(); f == nil || f.Count() > k.capacity {
		futile *= eagerBuild
	}
	return max(keys, minFilterKeys), futile*lookupBytes >= bytes
}

func (d *Data) beginKeyFilter(capacity, bytes int64) {
	k, f := &d.keyFilters, bloom.New(bytes)
	k.scanned, k.capacity = firstPlace, capacity
	d.buffer.pebbleMu.Lock()
	defer d.buffer.pebbleMu.Unlock()
	k.next.Store(f)
}

// filterStep adds the next pairs to the filter that is being built, and puts it into service after the last one.
func (d *Data) filterStep(maxBytes int) error {
	if err := d.store.acquire(); err != nil {
		return err
	}
	defer d.store.release()
	k := &d.keyFilters
	f := k.next.Load()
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
	if k.next.CompareAndSwap(f, nil) && err == nil { // a restore may have discarded it
		k.current.Store(f)
	}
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
