package controller

import (
	"context"
	"encoding/binary"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/manykv/manykv/cluster/internal/peer"
	"github.com/manykv/manykv/fsm"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// The sizes of buckets. The leader of the meta group asks every node for the shards that it leads, and adds up the
// answers. Only memory holds the sums.

const (
	// sizesFresh is how long callers share a measurement.
	sizesFresh = time.Second
	// sizesEvery is how often all buckets are measured when nobody asks, for metrics and warnings.
	sizesEvery = 10 * time.Second
	// sizesLast is how long a measurement of all shards is better than a newer one of some. It covers an election.
	sizesLast = 10 * time.Second
)

var errNoSizes = fmt.Errorf("%w: no shard has measured its buckets yet", kv.ErrUnavailable)

// measurement has the sizes of all buckets. It is replaced, never edited.
type measurement struct {
	byID     map[uint64]fsm.BucketSize
	named    []kv.BucketSize // sorted by name
	at       time.Time
	complete time.Time // when all shards last answered
}

// Sizes returns the last measurement of all buckets, sorted by name, or nil if this node does not lead the meta group.
// The caller must not change it.
func (c *Controller) Sizes() []kv.BucketSize {
	if m := c.measured.Load(); m != nil && c.leads() {
		return m.named
	}
	return nil
}

// bucketSizes returns the size of a bucket or, without a name, of all.
func (c *Controller) bucketSizes(ctx context.Context, name string) ([]kv.BucketSize, error) {
	var ids map[string]uint64
	err := c.Confirmed(ctx, func() (err error) {
		if name == "" {
			ids, err = c.cfg.Catalogue.BucketIDs()
			return err
		}
		id, err := c.bucketID(name)
		ids = map[string]uint64{name: id}
		return err
	})
	if err != nil || len(ids) == 0 {
		return nil, err
	}
	m, err := c.measureAll(ctx, sizesFresh)
	if err != nil {
		return nil, err
	}
	return c.nameSizes(ids, m.byID)
}

// nameSizes returns the sizes and quotas of buckets, sorted by name.
func (c *Controller) nameSizes(ids map[string]uint64, sizes map[uint64]fsm.BucketSize) ([]kv.BucketSize, error) {
	quotas, err := c.cfg.Catalogue.Quotas()
	named := make([]kv.BucketSize, 0, len(ids))
	for _, name := range slices.Sorted(maps.Keys(ids)) {
		s := sizes[ids[name]]
		named = append(named, kv.BucketSize{Name: name, Keys: s.Keys, Bytes: s.Bytes, Estimated: s.Estimated, Quota: quotas[ids[name]]})
	}
	return named, err
}

// measureAll returns the sizes of all buckets. It measures them unless that was done within maxAge.
func (c *Controller) measureAll(ctx context.Context, maxAge time.Duration) (*measurement, error) {
	release, err := hold(ctx, c.measuring, "the buckets are being measured")
	if err != nil {
		return nil, err
	}
	defer release()
	last := c.measured.Load()
	if last != nil && last.complete != last.at { // try again soon
		maxAge = sizesFresh
	}
	if last != nil && time.Since(last.at) < maxAge {
		return last, nil
	}
	ids, err := c.cfg.Catalogue.BucketIDs()
	if err != nil {
		return nil, err
	}
	sizes, slots := c.measure(ctx, nil)
	next := &measurement{byID: sizes, at: time.Now()}
	switch {
	case slots == sharding.Slots:
		next.complete = next.at
	case last != nil && time.Since(last.complete) < sizesLast+sizesEvery:
		next.byID, next.complete = last.byID, last.complete
	case slots == 0:
		return nil, errNoSizes
	default:
		if last != nil {
			keepUnreported(sizes, last.byID)
		}
		extrapolate(sizes, slices.Collect(maps.Values(ids)), slots)
	}
	if next.named, err = c.nameSizes(ids, next.byID); err != nil {
		return nil, err
	}
	c.measured.Store(next)
	return next, nil
}

// keepUnreported copies the earlier sizes of the buckets with one slot whose shards have not answered. They would look empty.
func keepUnreported(sizes, earlier map[uint64]fsm.BucketSize) {
	for id, s := range earlier {
		if _, reported := sizes[id]; !reported && id&sharding.OneSlot != 0 {
			sizes[id] = s
		}
	}
}

// extrapolate turns the sizes of buckets in some slots into estimates for all slots.
func extrapolate(sizes map[uint64]fsm.BucketSize, buckets []uint64, slots int) {
	for _, id := range buckets {
		s := sizes[id]
		s.Estimated = true
		if id&sharding.HashTags == 0 { // otherwise some slots say little about the others
			s.Keys = s.Keys * sharding.Slots / int64(slots)
			s.Bytes = s.Bytes * sharding.Slots / int64(slots)
		}
		sizes[id] = s
	}
}

// measure returns the sizes of some buckets, or of all if only is nil, and the number of slots that they cover.
// While a shard changes its leader, it is missing or counted twice.
func (c *Controller) measure(ctx context.Context, only []uint64) (sizes map[uint64]fsm.BucketSize, slots int) {
	request := binary.AppendUvarint([]byte{peer.WireVersion}, uint64(len(only)))
	for _, id := range only {
		request = binary.BigEndian.AppendUint64(request, id)
	}
	var mu sync.Mutex // guards the results
	sizes = make(map[uint64]fsm.BucketSize)
	c.callAll(ctx, peer.MethodSizes, request, func(answer []byte) {
		theirs, covered, err := decodeSizes(answer)
		if err != nil {
			return
		}
		mu.Lock()
		defer mu.Unlock()
		slots += covered
		for id, s := range theirs {
			sum := sizes[id]
			sizes[id] = fsm.BucketSize{
				Keys: sum.Keys + s.Keys, Bytes: sum.Bytes + s.Bytes, Estimated: sum.Estimated || s.Estimated, Early: sum.Early || s.Early,
			}
		}
	})
	return sizes, slots
}

// ServeSizes returns the sizes of buckets in the given shards, which this node leads:
//
//	request: version u8 · count varint · count × bucket u64; none means all
//	answer:  version u8 · slots u32 · count varint · count × (bucket u64 · keys varint · bytes varint · estimated u8 · early u8)
func ServeSizes(shards []*fsm.Data, request []byte) ([]byte, error) {
	d := peer.NewDecoder(request)
	var only []uint64
	for range d.Count(8) {
		only = append(only, d.U64())
	}
	if err := d.Finish(); err != nil {
		return nil, err
	}
	sizes, slots := make(map[uint64]fsm.BucketSize), 0
	for _, shard := range shards {
		if measured, ok := shard.AddSizes(sizes, only); ok {
			slots += measured.Slots()
		}
	}
	b := binary.BigEndian.AppendUint32([]byte{peer.WireVersion}, uint32(slots))
	b = binary.AppendUvarint(b, uint64(len(sizes)))
	for id, s := range sizes {
		b = binary.BigEndian.AppendUint64(b, id)
		b = binary.AppendUvarint(b, uint64(s.Keys))
		b = binary.AppendUvarint(b, uint64(s.Bytes))
		b = codec.AppendBool(b, s.Estimated)
		b = codec.AppendBool(b, s.Early)
	}
	return b, nil
}

func decodeSizes(answer []byte) (sizes map[uint64]fsm.BucketSize, slots int, err error) {
	d := peer.NewDecoder(answer)
	slots = int(d.U32())
	n := d.Count(8 + 1 + 1 + 1 + 1)
	sizes = make(map[uint64]fsm.BucketSize, n)
	for range n {
		id := d.U64()
		sizes[id] = fsm.BucketSize{Keys: int64(d.Uvarint()), Bytes: int64(d.Uvarint()), Estimated: d.Bool(), Early: d.Bool()}
	}
	return sizes, slots, d.Finish()
}
