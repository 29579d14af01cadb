package transfer

import (
	"context"
	"fmt"
	"hash/maphash"
	"maps"
	"math"
	"slices"

	"github.com/manykv/manykv/internal/records"
	"github.com/manykv/manykv/kv"
)

// PairComparison is the result of comparing a file's pairs with a bucket.
type PairComparison struct {
	PairFigures
	Through   string  `json:"through"` // address of the node that was read
	Differing Remarks `json:"differing"`
}

// VerifyFile compares the types and values of a file's pairs with those of a bucket, which may lack pairs
// that have expired. It does not compare expiries: an import may override them, and a TTL in the file
// counts from the time of reading.
func (c Config) VerifyFile(ctx context.Context, name string, from Getter) (*PairComparison, error) {
	v := fileComparison{cfg: c.WithDefaults(), name: name, from: from, seed: maphash.MakeSeed(), maxDiffering: maxKnown}
	return v.run(ctx)
}

// fileComparison compares a file with a bucket. Only the last pair of a key counts, so it must remember each key that
// differs until the end of the file. If these are too many, it leaves a range of the keys' hashes to a further pass.
type fileComparison struct {
	cfg          Config
	name         string
	from         Getter
	seed         maphash.Seed
	maxDiffering int
	sum          *PairComparison // nil during the first pass
}

func (v *fileComparison) run(ctx context.Context) (*PairComparison, error) {
	var first []int64 // the positions of the first differing pairs in the file
	for from, more := uint64(0), true; more; {
		to := uint64(math.MaxUint64)
		differing := make(map[uint64]int64) // positions by hash
		wanted := func(hash uint64, _ int64) bool { return from <= hash && hash <= to }
		err := v.pass(ctx, wanted, func(p placedPair, stored *kv.Item) {
			switch same := difference(p.Value, p.Type, stored) == ""; {
			case same, hasExpired(p.Record) && stored == nil: // an expired pair may have replaced an earlier one
				delete(differing, p.hash)
			case p.hash <= to:
				differing[p.hash] = p.position
			}
			if len(differing) > v.maxDiffering {
				to = from + (to-from)/2
				maps.DeleteFunc(differing, func(hash uint64, _ int64) bool { return hash > to })
			}
		})
		if err != nil {
			return nil, err
		}
		v.sum.Differing.Count += len(differing)
		first = slices.AppendSeq(first, maps.Values(differing))
		slices.Sort(first)
		first = first[:min(len(first), maxNamed)]
		from, more = to+1, to < math.MaxUint64
	}
	if len(first) == 0 {
		return v.sum, nil
	}
	wanted := func(_ uint64, position int64) bool { return slices.Contains(first, position) }
	return v.sum, v.pass(ctx, wanted, func(p placedPair, stored *kv.Item) {
		if why := difference(p.Value, p.Type, stored); why != "" {
			v.sum.Differing.First = append(v.sum.Differing.First, Remark{Key: p.Key, Why: span(&p.Record, &p.Record) + ": " + why})
		}
	})
}

// placedPair is a pair with the hash of its key, and its position among the file's pairs.
type placedPair struct {
	records.Record
	hash     uint64
	position int64
}

// pass reads the file, and calls use with each wanted pair and what the bucket has for its key, or nil.
func (v *fileComparison) pass(ctx context.Context, wanted func(hash uint64, position int64) bool, use func(placedPair, *kv.Item)) error {
	in, err := v.cfg.OpenPairs(v.name)
	if err != nil {
		return err
	}
	defer in.Close()
	done, expired, position := newCounter(), int64(0), int64(0)
	defer v.cfg.Watch(func() Progress { return in.progress("verify", done) })()
	var pairs []placedPair
	for batch, err := range batches(in.pairs(v.cfg.Limits), recordSize) {
		if err != nil {
			return err
		}
		pairs = pairs[:0]
		for _, r := range batch {
			position++
			if hasExpired(r) {
				expired++
			} else {
				done.add(1, recordSize(r))
			}
			if hash := maphash.String(v.seed, r.Key); wanted(hash, position) {
				pairs = append(pairs, placedPair{r, hash, position})
			}
		}
		keys := keysOf(pairs, func(p placedPair) string { return p.Key })
		err := eachValue(ctx, v.cfg.items(v.from), keys, func(i int, stored *kv.Item) error {
			use(pairs[i], stored)
			return nil
		})
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if err != nil {
			return fmt.Errorf("%s: %s: %w", v.name, spanOf(batch), err)
		}
	}
	if v.sum == nil {
		v.sum = &PairComparison{Through: v.cfg.Through, PairFigures: *done.pairFigures()}
		v.sum.Expired = expired
		v.cfg.Input.Warn = nil // once is enough
	}
	return nil
}
