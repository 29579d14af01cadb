package workload

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/jepsen/testbed"
	"github.com/manykv/manykv/kv"
)

// Ordered fills a bucket, makes it ordered, and lists and counts ranges and prefixes while keys are set and
// deleted. Each listing must have exactly the keys that the acknowledged writes leave, except those that change
// meanwhile.
type Ordered struct {
	Access
	// Reindex removes the index and adds it again every few seconds, so that building meets many faults. That also
	// repairs a wrong index, so it does not replace a task without it.
	Reindex bool

	keys    keySet
	ordered atomic.Bool // SetOrdered has succeeded

	listings, written, indexes atomic.Int64
}

const (
	// orderedPlaces is the number of keys in use. Even in each of six shards, they take several pages, and more than one
	// step of building the index.
	orderedPlaces = 20_000
	// hotPlaces is how many of them get half of the writes, so that keys are often deleted and set again.
	hotPlaces    = 400
	orderedBatch = 40
	// briefTTL is long enough for some keys to be written again before they expire.
	briefTTL = 2 * time.Second
	// orderedPace is the time between two writes, and between two listings.
	orderedPace = 100 * time.Millisecond
	// reindexPace is the longest time for which Reindex keeps an index.
	reindexPace = 8 * time.Second
)

// placeName returns the prefix of the keys of a place, such as "07/3/41/".
func placeName(place int) string {
	return fmt.Sprintf("%02d/%d/%02d/", place/1000, place/100%10, place%100)
}

// Run fills the bucket, then changes and lists it until running ends.
func (o *Ordered) Run(ctx, running context.Context) error {
	filled := make(chan struct{})
	return o.each(ctx, 3, func(ctx context.Context, c *caller, i int) error {
		switch i {
		case 0:
			return o.change(ctx, running, c, filled)
		case 1:
			return c.repeat(ctx, running, orderedPace, func() error { return o.list(ctx, c) })
		}
		select {
		case <-filled:
			return o.order(ctx, running, c)
		case <-ctx.Done():
			return nil
		}
	})
}

// change is the only writer. It fills the bucket, closes filled, and then sets and deletes random keys.
func (o *Ordered) change(ctx, running context.Context, c *caller, filled chan<- struct{}) error {
	const fillBatch = 1000
	retired := make([]int, orderedPlaces) // how many keys each place has given up
	for from := 0; from < orderedPlaces && running.Err() == nil && ctx.Err() == nil; {
		places := make([]int, fillBatch)
		for i := range places {
			places[i] = from + i
		}
		if err := o.write(ctx, c, retired, places, present); err == nil {
			from += fillBatch
		} else if !tolerated(err) {
			return err
		}
	}
	close(filled)
	return c.repeat(ctx, running, orderedPace, func() error {
		places := make([]int, 0, orderedBatch)
		for range orderedBatch / 2 {
			places = append(places, c.rand.IntN(orderedPlaces), c.rand.IntN(hotPlaces)*(orderedPlaces/hotPlaces))
		}
		slices.Sort(places)
		mix := []presence{present, present, present, absent, absent, uncertain}
		return o.write(ctx, c, retired, slices.Compact(places), mix[c.rand.IntN(len(mix))])
	})
}

// write sets or deletes the keys of some places; uncertain sets them with a TTL. After an unknown outcome, a place
// gets a new key, because the write may still be applied.
func (o *Ordered) write(ctx context.Context, c *caller, retired, places []int, to presence) error {
	keys, pairs := make([]string, len(places)), make([]kv.Pair, len(places))
	for i, place := range places {
		keys[i] = fmt.Sprint(placeName(place), retired[place])
		pairs[i] = kv.Pair{Key: keys[i], Value: []byte("listed")}
	}
	return c.call(ctx, func(ctx context.Context, b *client.Bucket) (err error) {
		end := o.keys.write(keys, to)
		switch to {
		case absent:
			err = b.DeleteMany(ctx, keys)
		case present:
			err = b.SetMany(ctx, pairs)
		case uncertain:
			err = b.Expiring(briefTTL).SetMany(ctx, pairs)
		}
		outcomes := writeOutcomes(err, len(keys))
		end(outcomes)
		for i, outcome := range outcomes {
			switch outcome {
			case kv.OutcomeUnknown:
				retired[places[i]]++
			case kv.OutcomeApplied:
				o.written.Add(1)
			case kv.OutcomeNotApplied:
			}
		}
		return err
	})
}

// order makes the bucket ordered, repeatedly with Reindex. It is ordered in the end.
func (o *Ordered) order(ctx, running context.Context, c *caller) error {
	for {
		last := !o.Reindex || running.Err() != nil
		if err := o.setOrdered(ctx, c, true); err != nil {
			return err
		}
		o.ordered.Store(true)
		o.indexes.Add(1)
		if last || ctx.Err() != nil {
			return nil
		}
		wait.For(running, time.Duration(c.rand.Int64N(int64(reindexPace))))
		if running.Err() != nil {
			continue
		}
		if err := o.setOrdered(ctx, c, false); err != nil {
			return err
		}
		wait.For(running, time.Duration(c.rand.Int64N(int64(reindexPace/8))))
	}
}

// setOrdered repeats the call until it succeeds, also after the last fault, or until ctx ends.
func (o *Ordered) setOrdered(ctx context.Context, c *caller, ordered bool) error {
	for ; ctx.Err() == nil; wait.For(ctx, openPause) {
		err := c.call(ctx, func(ctx context.Context, _ *client.Bucket) error {
			return c.client.SetOrdered(ctx, o.Bucket, ordered)
		})
		if !tolerated(err) {
			return err
		}
	}
	return context.Cause(ctx)
}

// list makes a random listing and checks it.
func (o *Ordered) list(ctx context.Context, c *caller) error {
	l, r := listings[c.rand.IntN(len(listings))], randomRange(c.rand)
	if !l.ranged {
		r = kv.Range{Prefix: r.Prefix}
	}
	return c.call(ctx, func(ctx context.Context, b *client.Bucket) error {
		mayRefuse := l.ranged && (o.Reindex || !o.ordered.Load())
		err := l.check(ctx, b, &o.keys, r)
		if err == nil {
			o.listings.Add(1)
		} else if mayRefuse && errors.Is(err, kv.ErrInvalid) {
			return nil
		}
		return err
	})
}

// randomRange returns a range of any size, with a prefix, bounds or both. Bounds may be keys.
func randomRange(random *rand.Rand) (r kv.Range) {
	place := random.IntN(orderedPlaces)
	if name := placeName(place); random.IntN(4) > 0 {
		r.Prefix = name[:1+random.IntN(len(name))]
	}
	const widest = 13 // as a power of two
	if random.IntN(4) > 0 {
		r.From = placeName(max(0, place-random.IntN(1<<random.IntN(widest)))) + "0"
	}
	if random.IntN(4) > 0 {
		r.To = placeName(place+random.IntN(1<<random.IntN(widest))) + "0"
	}
	return r
}

// listing is a call that lists or counts keys.
type listing struct {
	name   string
	ranged bool // it takes bounds, and needs an ordered bucket
	// One of these is set. keys returns them in byte order, unless the store is wrong.
	keys  func(context.Context, *client.Bucket, kv.Range) ([]string, error)
	count func(context.Context, *client.Bucket, kv.Range) (int, error)
}

var listings = []listing{
	{name: "RangeKeys", ranged: true, keys: byKey},
	{name: "Pages", keys: byHash},
	{name: "SortedKeys", keys: func(ctx context.Context, b *client.Bucket, r kv.Range) ([]string, error) {
		return collect(b.SortedKeys(ctx, r.Prefix))
	}},
	{name: "Keys", keys: func(ctx context.Context, b *client.Bucket, r kv.Range) ([]string, error) {
		keys, err := collect(b.Keys(ctx, r.Prefix))
		slices.Sort(keys)
		return keys, err
	}},
	{name: "CountRange", ranged: true, count: func(ctx context.Context, b *client.Bucket, r kv.Range) (int, error) {
		return b.CountRange(ctx, r)
	}},
	{name: "Count", count: func(ctx context.Context, b *client.Bucket, r kv.Range) (int, error) {
		return b.Count(ctx, r.Prefix)
	}},
}

func byKey(ctx context.Context, b *client.Bucket, r kv.Range) ([]string, error) {
	return collect(b.RangeKeys(ctx, r))
}

// byHash lists in the order of hashes, and sorts the keys. Without a prefix, nodes do not use their index for this.
func byHash(ctx context.Context, b *client.Bucket, r kv.Range) (keys []string, err error) {
	pages, err := collect(b.Pages(ctx, r.Prefix, 0))
	for _, page := range pages {
		keys = append(keys, page.Keys...)
	}
	slices.Sort(keys)
	return keys, err
}

func collect[T any](items iter.Seq2[T, error]) (all []T, err error) {
	for item, err := range items {
		if err != nil {
			return nil, err
		}
		all = append(all, item)
	}
	return all, nil
}

// check makes the call and checks its result.
func (l listing) check(ctx context.Context, b *client.Bucket, set *keySet, r kv.Range) (err error) {
	began := set.now()
	if l.keys != nil {
		var keys []string
		if keys, err = l.keys(ctx, b, r); err == nil {
			err = set.checkKeys(r, began, keys)
		}
	} else {
		var count int
		if count, err = l.count(ctx, b, r); err == nil {
			err = set.checkCount(r, began, count)
		}
	}
	if err != nil {
		return fmt.Errorf("%s of %+v: %w", l.name, r, err)
	}
	return nil
}

// Judge waits until all replicas have their index, and lists the whole bucket in every way. Then it compares index
// and pairs with stale reads, which the node of a route answers from its own replicas.
func (o *Ordered) Judge(ctx context.Context, route Route) error {
	if err := o.awaitIndexes(ctx); err != nil {
		return err
	}
	for _, l := range listings {
		if err := l.check(ctx, route.Bucket, &o.keys, kv.Range{}); err != nil {
			return err
		}
	}
	own := route.Bucket.Reading(kv.Stale)
	return compareIndex(
		func() ([]string, error) { return byHash(ctx, own, kv.Range{}) },
		func() ([]string, error) { return byKey(ctx, own, kv.Range{}) },
	)
}

func (o *Ordered) awaitIndexes(ctx context.Context) (err error) {
	one, err := o.Dial(ctx, testbed.AnyNode)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, one.Close()) }()
	for {
		info, err := one.BucketInfo(ctx, o.Bucket)
		if err != nil || info.Ordered && info.Indexing == 0 {
			return err
		}
		wait.For(ctx, openPause)
		if !info.Ordered || ctx.Err() != nil {
			return fmt.Errorf("the bucket is %+v, want it ordered and all indexes complete", info)
		}
	}
}

// compareIndex checks that an index has the keys of the pairs. The last keys may still expire, so it lists the pairs
// before and after the index, until they are the same both times.
func compareIndex(pairs, index func() ([]string, error)) error {
	for {
		before, errBefore := pairs()
		indexed, errIndex := index()
		after, errAfter := pairs()
		switch err := errors.Join(errBefore, errIndex, errAfter); {
		case err != nil, slices.Equal(indexed, after):
			return err
		case !slices.Equal(before, after):
			continue
		}
		same := 0
		for same < min(len(indexed), len(after)) && indexed[same] == after[same] {
			same++
		}
		return fmt.Errorf("%w: the replicas have %d pairs and their indexes %d keys; after %d equal keys, pairs continue with %q and indexes with %q",
			errWrongListing, len(after), len(indexed), same, after[same:min(same+1, len(after))], indexed[same:min(same+1, len(indexed))])
	}
}

// Done returns the number of listings, and of keys set and deleted.
func (o *Ordered) Done() int { return int(o.listings.Load() + o.written.Load()) }

func (o *Ordered) String() string {
	return fmt.Sprintf("%s: %d listings and counts while %d keys were set or deleted; made ordered %d times; every replica's index matches its pairs",
		o.Bucket, o.listings.Load(), o.written.Load(), o.indexes.Load())
}
