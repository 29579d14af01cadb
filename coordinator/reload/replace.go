package reload

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"sync"
	"time"

	"github.com/manykv/manykv/coordinator/admin"
	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/internal/bucketid"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// Every interface replaces buckets through Replace. The leader of the meta group cannot check the minimum itself, because
// counting a large bucket takes longer than any call may.

const (
	// maxPlans limits how often other replacements of the same bucket may come first.
	maxPlans = 100
	// maxWarming is how long a replacement keeps waiting for the nodes' caches. An answer within warmAnswer means that they are ready.
	maxWarming, warmAnswer = time.Minute, time.Second
	// An estimate is too high by at most 1/estimateError of itself.
	estimateError = 5
)

// Cluster is how a replacement reaches the cluster, from a client or from a gateway.
type Cluster struct {
	Buckets admin.Buckets
	// Limit adds the time limit of one call.
	Limit func(context.Context) (context.Context, context.CancelFunc)
	// Count counts the pairs of the bucket with a name and a handle linearizably, however long that takes.
	Count func(ctx context.Context, name string, handle uint64) (int, error)
}

// Options are the options of a replacement, including those that only some interfaces have.
type Options struct {
	kv.ReplaceOptions
	// Source is the handle of the new contents, or 0 to look them up.
	Source uint64
	// Patient lets the replacement wait for the nodes' caches for longer than one call.
	Patient bool
	// Unterminated names the source's last line if that may have been cut short. The bucket must then not shrink.
	Unterminated string
	// Estimate counts a bucket if no minimum needs an exact count. nil: such buckets are not counted.
	Estimate func(ctx context.Context, bucket string) (*Count, error)
	// Adapt gives the new contents the options that the name needs, once they have passed the checks. It may be nil.
	Adapt func(ctx context.Context) error
}

// Count is the number of pairs in a bucket.
type Count struct {
	Pairs     int64 `json:"pairs"`
	Estimated bool  `json:"estimated"`
}

// Counts has the sizes of both contents just before a switch.
type Counts struct {
	Before *Count `json:"before"` // nil if the bucket did not exist
	After  *Count `json:"after"`
}

// replacement is a replacement in progress.
type replacement struct {
	Options
	cluster    Cluster
	name, with string

	// The results of plan.
	counts  Counts
	target  uint64 // the handle of the bucket that has the name; 0 if there is none
	guarded bool   // the counts have allowed the switch
}

// Replace gives the bucket called name the contents of the bucket called with, unless those have too few pairs.
func Replace(ctx context.Context, c Cluster, name, with string, o Options) (*Counts, error) {
	r := &replacement{Options: o, cluster: c, name: name, with: with}
	if err := r.run(ctx); err != nil {
		return nil, err
	}
	return &r.counts, nil
}

func (r *replacement) run(ctx context.Context) (err error) {
	if r.Source == 0 {
		if r.Source, err = r.open(ctx, r.with); err != nil {
			return err
		}
	}

	prepared := false
	for range maxPlans {
		err = r.plan(ctx)
		if err == nil && !prepared {
			err, prepared = r.prepare(ctx), true
			if err != nil {
				return err
			}
		}
		if err == nil {
			err = r.send(ctx, wire.BucketReplace)
		}

		overtaken := errors.Is(err, kv.ErrConflict) && !errors.Is(err, kv.ErrUnknown)
		if !overtaken {
			break
		}
	}

	if errors.Is(err, kv.ErrInvalid) && !errors.Is(err, ErrTooFew) && r.refusedAsEmpty(ctx) {
		return ErrEmpty
	}
	return err
}

func (r *replacement) open(ctx context.Context, name string) (uint64, error) {
	ctx, cancel := r.cluster.Limit(ctx)
	defer cancel()
	return r.cluster.Buckets.OpenBucket(ctx, name)
}

// plan counts both buckets, and checks the minimum. It returns kv.ErrConflict if the name gets other contents meanwhile.
func (r *replacement) plan(ctx context.Context) error {
	chosen, err := MinPairsOf(r.ReplaceOptions)
	if err != nil {
		return err
	}
	if r.target, err = r.open(ctx, r.name); err != nil && !errors.Is(err, kv.ErrNoSuchStore) {
		return err
	}
	if r.target == bucketid.Next(r.Source) { // an earlier attempt has made the switch, and the cluster will say so
		return nil
	}

	minimum := cmp.Or(chosen, usualMinimum)
	compares := r.target != 0 && (minimum.share > 0 || r.Unterminated != "")
	r.guarded = compares || minimum.pairs > 0
	keeps := r.target != 0 && r.KeepAs != ""
	if !r.guarded && !keeps && r.Estimate == nil {
		return nil
	}
	if err := r.countBoth(ctx); err != nil || !r.guarded {
		return err
	}

	err = r.checkSize(minimum, r.counts, math.MaxInt64)
	if err == nil || chosen.IsSet() {
		return err
	}
	return r.checkUndo(ctx)
}

// checkUndo checks contents that are below the usual minimum. If they were kept from the name, they need only have
// stayed as large as they were.
func (r *replacement) checkUndo(ctx context.Context) error {
	ctx, cancel := r.cluster.Limit(ctx)
	defer cancel()
	kept, known, err := admin.KeptPairs(ctx, r.cluster.Buckets, r.name, r.with)
	if err != nil {
		return err
	}
	if !known {
		kept = math.MaxInt64
	}
	return r.checkSize(usualMinimum, r.counts, kept)
}

// countBoth counts in advance, because the old contents may be gone after the switch.
func (r *replacement) countBoth(ctx context.Context) error {
	var beforeErr, afterErr error
	var counts sync.WaitGroup
	r.counts = Counts{}
	if r.target != 0 {
		counts.Go(func() { r.counts.Before, beforeErr = r.count(ctx, r.name, r.target) })
	}
	r.counts.After, afterErr = r.count(ctx, r.with, r.Source)
	counts.Wait()

	err := cmp.Or(afterErr, beforeErr)
	if err == nil {
		return nil
	}
	if now, openErr := r.open(ctx, r.name); now != r.target && (openErr == nil || errors.Is(openErr, kv.ErrNoSuchStore)) {
		return fmt.Errorf("%w: bucket %q was created, replaced or deleted meanwhile", kv.ErrConflict, r.name)
	}
	return err
}

// count counts exactly for a minimum: an estimate can be off by a fifth, which is more than the usual minimum allows.
func (r *replacement) count(ctx context.Context, name string, handle uint64) (*Count, error) {
	if !r.guarded && r.Estimate != nil {
		return r.Estimate(ctx, name)
	}
	pairs, err := r.cluster.Count(ctx, name, handle)
	if err != nil {
		return nil, fmt.Errorf("count the pairs of %q: %w", name, err)
	}
	return &Count{Pairs: int64(pairs)}, nil
}

// prepare adapts the new contents, and has the nodes cache them.
func (r *replacement) prepare(ctx context.Context) error {
	if r.Adapt != nil {
		undoes, err := r.isUndo(ctx)
		if err == nil && !undoes { // an undo brings back exactly what was there
			err = r.Adapt(ctx)
		}
		if err == nil {
			r.Source, err = r.open(ctx, r.with) // a conversion makes a copy
		}
		if err != nil {
			return err
		}
	}
	r.warm(ctx)
	return nil
}

// isUndo reports whether the new contents were kept from the name. Only those may swap with it.
func (r *replacement) isUndo(ctx context.Context) (bool, error) {
	ctx, cancel := r.cluster.Limit(ctx)
	defer cancel()
	err := r.cluster.Buckets.CheckReplace(ctx, r.name, r.with, kv.ReplaceOptions{KeepAs: r.with})
	if errors.Is(err, kv.ErrExists) || errors.Is(err, kv.ErrInvalid) { // the switch reports what is invalid
		return false, nil
	}
	return err == nil && r.target != 0, err
}

// warm lets the nodes cache the new contents for longer than one call may take. On a slow volume, reads would otherwise
// fail after the switch. The switch itself waits for half of a caller's own deadline, and reports any error.
func (r *replacement) warm(ctx context.Context) {
	if _, limited := ctx.Deadline(); limited || !r.Patient || r.target == 0 {
		return
	}
	for first := time.Now(); time.Since(first) < maxWarming; {
		began := time.Now()
		if r.send(ctx, wire.BucketWarm) != nil || time.Since(began) < warmAnswer {
			return
		}
	}
}

// send asks the leader of the meta group. It returns kv.ErrConflict if the plan is outdated.
func (r *replacement) send(ctx context.Context, op wire.BucketOp) error {
	q := wire.BucketRequest{
		Op: op, Name: r.name, Source: r.with, ID: r.Source, ReplaceOptions: r.ReplaceOptions, Conditional: true, Target: r.target,
	}
	if old := r.counts.Before; old != nil && r.KeepAs != "" {
		q.Kept = uint64(old.Pairs) + 1
		if old.Estimated {
			q.Kept -= uint64(old.Pairs) / estimateError
		}
	}

	ctx, cancel := r.cluster.Limit(ctx)
	defer cancel()
	return admin.Switch(ctx, r.cluster.Buckets, q)
}

// refusedAsEmpty reports whether the cluster has answered with kv.ErrInvalid because the new contents are
// empty. That refusal has no class of its own, so this rules out the mistakes that the cluster checks first.
func (r *replacement) refusedAsEmpty(ctx context.Context) bool {
	if r.AllowEmpty || r.target == 0 || r.name == r.with || r.name == r.KeepAs {
		return false
	}
	limited, cancel := r.cluster.Limit(ctx)
	defer cancel()
	buckets := r.cluster.Buckets
	if kv.CheckBucketName(cmp.Or(r.KeepAs, r.name)) != nil || buckets.CheckReplace(limited, r.name, r.with, r.ReplaceOptions) != nil {
		return false
	}

	target, err := buckets.BucketInfo(limited, r.name)
	if err != nil {
		return false
	}
	source, err := buckets.BucketInfo(limited, r.with)
	if err != nil {
		return false
	}
	if sharding.CheckReplacement(r.name, r.with, target.BucketOptions, source.BucketOptions) != nil {
		if undoes, _ := r.isUndo(ctx); !undoes { // an undo may lose options
			return false
		}
	}

	count, err := r.count(ctx, r.with, r.Source) // the plan's count may be outdated
	return err == nil && count.Pairs == 0
}
