package transfer

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/manykv/manykv/kv"
)

// Comparison is the result of comparing files with their values.
type Comparison struct {
	FileFigures
	Through   string  `json:"through"` // address of the node that was read
	Differing Remarks `json:"differing"`
}

// VerifyDir compares the SHA-256 sums of all files with those of their values. It selects
// the same files as ImportDir.
func (c Config) VerifyDir(ctx context.Context, dir string, from Getter) (*Comparison, error) {
	c = c.withDefaults()
	t, err := c.openTree(dir)
	if err != nil {
		return nil, fmt.Errorf("directory to compare: %w", err)
	}
	defer t.close()
	sum := Comparison{Through: c.Through}
	compare := func(f file, stored *kv.Item) {
		content, ok := t.read(f)
		if !ok {
			return
		}
		if why := difference(content, kv.TypeString, stored); why != "" {
			t.mu.Lock()
			sum.Differing.add(f.key, why)
			t.mu.Unlock()
		}
		t.done.add(1, int64(len(content)))
	}
	defer c.watch(ctx, "verify", t)()
	work, ctx := errgroup.WithContext(ctx)
	work.SetLimit(cmp.Or(c.Parallel, readers))
	for batch, err := range t.batches(ctx) {
		work.Go(func() error {
			if err != nil {
				return err
			}
			return c.eachFile(ctx, from, batch, compare)
		})
	}
	if err := work.Wait(); err != nil {
		return nil, err
	}
	sum.FileFigures = *t.figures()
	return &sum, nil
}

// eachFile calls use with each file and its pair, or nil if its key is missing.
func (c Config) eachFile(ctx context.Context, from Getter, batch []file, use func(file, *kv.Item)) error {
	keys := keysOf(batch, func(f file) string { return f.key })
	err := eachValue(ctx, c.items(from), keys, func(i int, stored *kv.Item) error {
		use(batch[i], stored)
		return nil
	})
	if err != nil {
		return fmt.Errorf("files %q to %q: %w", keys[0], keys[len(keys)-1], err)
	}
	return nil
}

// difference describes how a value differs from a file's content; it returns "" if it does not.
func difference(content []byte, of kv.Type, stored *kv.Item) string {
	if stored == nil {
		return "no such key"
	}
	if stored.Type != of {
		return fmt.Sprintf("the file has a %v, the bucket a %v", of, stored.Type)
	}
	want, got := sha256.Sum256(content), sha256.Sum256(stored.Value)
	if want == got {
		return ""
	}
	return fmt.Sprintf("the file has %s and SHA-256 %x…, its value %s and %x…",
		count(len(content), "byte", "bytes"), want[:8], count(len(stored.Value), "byte", "bytes"), got[:8])
}

// PairComparison is the result of comparing a file's pairs with a bucket.
type PairComparison struct {
	PairFigures
	Through   string  `json:"through"` // address of the node that was read
	Differing Remarks `json:"differing"`
}

// maxDiffering is the maximum number of differing keys that are kept in memory. They are kept
// because only the last pair of a key counts, and it may still follow.
const maxDiffering = 100_000

var errManyDiffer = fmt.Errorf("more than %d keys differ: the rest was not compared", maxDiffering)

// VerifyFile compares the types and values of a file's pairs with those of a bucket, except for pairs
// that have expired. It does not compare expiries: an import may override them, and a TTL in the file
// counts from the time of reading.
func (c Config) VerifyFile(ctx context.Context, name string, from Getter) (*PairComparison, error) {
	c = c.withDefaults()
	in, err := c.OpenPairs(name)
	if err != nil {
		return nil, err
	}
	defer in.Close()
	done, expired := newCounter(), int64(0)
	defer c.Watch(func() Progress { return in.progress("verify", done) })()
	type finding struct {
		order int64
		why   string
	}
	differing := make(map[string]finding)
	for batch, err := range batches(in.pairs(c.Limits), recordSize) {
		if err != nil {
			return nil, err
		}
		err := eachValue(ctx, c.items(from), keysOf(batch, recordKey), func(i int, stored *kv.Item) error {
			r := batch[i]
			why := difference(r.Value, r.Type, stored)
			if hasExpired(r) {
				expired++
				// It may have replaced an earlier pair of the file, but that explains no other value.
				if stored == nil || why == "" {
					delete(differing, r.Key)
				}
				return nil
			}
			done.add(1, recordSize(r))
			if why != "" {
				differing[r.Key] = finding{done.keys.Load(), spanOf(batch[i:i+1]) + ": " + why}
			} else {
				delete(differing, r.Key)
			}
			return nil
		})
		switch {
		case ctx.Err() != nil:
			return nil, context.Cause(ctx)
		case err != nil:
			return nil, fmt.Errorf("%s: %s: %w", name, spanOf(batch), err)
		case len(differing) > maxDiffering:
			return nil, errManyDiffer
		}
	}
	sum := &PairComparison{Through: c.Through, PairFigures: *done.pairFigures()}
	sum.Expired = expired
	for _, key := range slices.SortedFunc(maps.Keys(differing), func(a, b string) int { return cmp.Compare(differing[a].order, differing[b].order) }) {
		sum.Differing.addRemark(Remark{Key: key, Why: differing[key].why})
	}
	return sum, nil
}
