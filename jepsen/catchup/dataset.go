//go:build linux

package catchup

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"iter"
	"math/bits"
	"math/rand/v2"
	"slices"
	"strconv"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/manykv/manykv/jepsen/testbed"
	"github.com/manykv/manykv/kv"
)

// shape is a kind of pairs. A block is a range of pairs that are always written together.
type shape struct {
	name       string
	valueBytes int
	blockKeys  int
	bulkBlocks int // blocks in a call when speed matters
}

var (
	single = shape{name: "single", valueBytes: 100, blockKeys: 1, bulkBlocks: 100}
	small  = shape{name: "small", valueBytes: 64, blockKeys: 100, bulkBlocks: 50}
	large  = shape{name: "large", valueBytes: 16 << 10, blockKeys: 16, bulkBlocks: 4}
)

const (
	keyBytes = 8
	// bulkCallers is enough to keep two cores busy.
	bulkCallers = 4
	// writeAttempts is how often a write is tried. Each failure counts, but only a success makes the values known again.
	writeAttempts = 3
)

func (s shape) blockBytes() int { return s.blockKeys * (keyBytes + s.valueBytes) }

// store is the part of a bucket that a dataset uses.
type store interface {
	SetMany(ctx context.Context, pairs []kv.Pair) error
	GetMany(ctx context.Context, keys []string) ([]*kv.Pair, error)
	Keys(ctx context.Context, prefix string) iter.Seq2[string, error]
}

// dataset is a bucket whose values follow from their keys and from how often they have been written, so that checking
// them takes little memory. Only one goroutine at a time may use a block.
type dataset struct {
	shape
	store    store
	fail     func(error) // counts a failed call
	versions []uint32    // by block
}

// load creates a bucket and fills it.
func (r *run) load(ctx context.Context, s shape, blocks int) (*dataset, error) {
	if err := testbed.CreateBucket(ctx, r.client, s.name, kv.BucketOptions{}); err != nil {
		return nil, err
	}
	bucket, err := r.client.Bucket(ctx, s.name)
	if err != nil {
		return nil, err
	}
	d := &dataset{shape: s, store: bucket, fail: r.fail, versions: make([]uint32, blocks)}
	return d, r.overwrite(ctx, d, blocks)
}

// overwrite writes the first blocks of a dataset as fast as possible.
func (r *run) overwrite(ctx context.Context, d *dataset, blocks int) error {
	writers, writing := errgroup.WithContext(ctx)
	writers.SetLimit(bulkCallers)
	printed := time.Now()
	for first := 0; first < blocks && writing.Err() == nil; first += d.bulkBlocks {
		writers.Go(func() error { return d.write(writing, first, min(d.bulkBlocks, blocks-first)) })
		if time.Since(printed) >= progressPause {
			r.printf("%d of %d %s pairs written", first*d.blockKeys, blocks*d.blockKeys, d.name)
			printed = time.Now()
		}
	}
	if err := writers.Wait(); err != nil {
		return err
	}
	return ctx.Err()
}

func (d *dataset) pairs() int { return len(d.versions) * d.blockKeys }

func (d *dataset) bytes() float64 { return float64(len(d.versions) * d.blockBytes()) }

// keyOf returns the key of the i-th pair. Reversing the bits keeps a load from being in the order of its keys.
func keyOf(i int) string { return fmt.Sprintf("%0*x", keyBytes, bits.Reverse32(uint32(i))) }

// indexOf is the inverse of keyOf.
func indexOf(key string) (int, error) {
	reversed, err := strconv.ParseUint(key, 16, 32)
	return int(bits.Reverse32(uint32(reversed))), err
}

// value returns the current value of the i-th pair.
func (d *dataset) value(i int) []byte {
	const word = 8
	random := rand.NewPCG(uint64(d.versions[i/d.blockKeys]), uint64(i))
	value := make([]byte, 0, d.valueBytes+word)
	for len(value) < d.valueBytes {
		value = binary.LittleEndian.AppendUint64(value, random.Uint64())
	}
	return value[:d.valueBytes]
}

// write gives a range of blocks new values, in one call.
func (d *dataset) write(ctx context.Context, first, blocks int) (err error) {
	for block := range blocks {
		d.versions[first+block]++
	}
	pairs := make([]kv.Pair, blocks*d.blockKeys)
	for at := range pairs {
		i := first*d.blockKeys + at
		pairs[at] = kv.Pair{Key: keyOf(i), Value: d.value(i)}
	}
	for range writeAttempts {
		if err = d.store.SetMany(ctx, pairs); err == nil || ctx.Err() != nil {
			return err
		}
		d.fail(err)
	}
	return err
}

// read compares a block with its last write.
func (d *dataset) read(ctx context.Context, block int) error {
	keys := make([]string, d.blockKeys)
	for at := range keys {
		keys[at] = keyOf(block*d.blockKeys + at)
	}
	return d.compare(ctx, keys)
}

// compare reads keys of the dataset, and returns an error unless they have their current values.
func (d *dataset) compare(ctx context.Context, keys []string) error {
	pairs, err := d.store.GetMany(ctx, keys)
	if err != nil {
		return err
	}
	for at, key := range keys {
		i, err := indexOf(key)
		switch {
		case err != nil || i >= d.pairs():
			return fmt.Errorf("key %q of bucket %s has never been written", key, d.name)
		case pairs[at] == nil:
			return fmt.Errorf("key %q of bucket %s is missing", key, d.name)
		case !bytes.Equal(pairs[at].Value, d.value(i)):
			return fmt.Errorf("key %q of bucket %s does not have the value of its last write", key, d.name)
		}
	}
	return nil
}

// audit checks that the bucket has exactly the dataset's pairs. It reads them in the order of a listing, which is much
// faster than any other when they don't fit in memory.
func (d *dataset) audit(ctx context.Context) error {
	readers, reading := errgroup.WithContext(ctx)
	readers.SetLimit(bulkCallers)
	listed := make([]bool, d.pairs())
	var batch []string
	flush := func() {
		keys := batch
		batch = nil
		readers.Go(func() error { return d.compare(reading, keys) })
	}
	for key, err := range d.store.Keys(reading, "") {
		if err != nil {
			readers.Go(func() error { return err })
			break
		}
		if i, err := indexOf(key); err == nil && i < len(listed) {
			listed[i] = true
		}
		batch = append(batch, key)
		if len(batch) == d.bulkBlocks*d.blockKeys {
			flush()
		}
	}
	if len(batch) > 0 {
		flush()
	}
	if err := readers.Wait(); err != nil {
		return err
	}
	if i := slices.Index(listed, false); i >= 0 {
		return fmt.Errorf("key %q of bucket %s is missing", keyOf(i), d.name)
	}
	return nil
}
