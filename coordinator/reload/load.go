package reload

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/manykv/manykv/kv"
)

// Client is a *client.Client, and B a *client.Bucket. This package cannot name them, because package client imports it.
type Client[B Bucket[B]] interface {
	catalogue
	Bucket(ctx context.Context, name string) (B, error)
	EnsureBucket(ctx context.Context, name string, o kv.BucketOptions) (B, error)
	ReplaceWith(ctx context.Context, name, with string, o Options) (*Counts, error)
}

// Bucket is a *client.Bucket.
type Bucket[B any] interface {
	Name() string
	Reading(kv.Level) B
	Count(ctx context.Context, prefix string) (int, error)
}

// catalogue has the calls of a Client that need only names.
type catalogue interface {
	ListBuckets(ctx context.Context) ([]string, error)
	BucketInfo(ctx context.Context, name string) (kv.BucketInfo, error)
	BucketSize(ctx context.Context, name string) (kv.BucketSize, error)
	OneSlotByDefault(ctx context.Context, name string) (bool, error)
	CheckReplace(ctx context.Context, name, with string, o kv.ReplaceOptions) error
	DeleteBucket(ctx context.Context, name string) error
}

// createAttempts limits how many leaders in a row may be lost while they create a load's bucket.
const createAttempts = 3

// ErrKeepAsTarget means that the old contents were to be kept under the name that the new ones take.
var ErrKeepAsTarget = fmt.Errorf("%w: KeepAs is the bucket that is replaced, want another name", kv.ErrInvalid)

// Plan says what a load is for.
type Plan struct {
	Target   string   // the name under which the load is published; it need not exist
	Contents Contents // decides the load's options, together with the target
	Restore  bool     // the load cannot be resumed, so the next restore of the target removes it
	kv.ReplaceOptions
	Note func(text string) // reports each earlier load that is deleted; may be nil
}

// Load is a bucket that is being filled.
type Load[B Bucket[B]] struct {
	Bucket B

	client Client[B]
	plan   Plan
}

// Begin creates the bucket for a load. It first checks that the user could publish it, so that a missing right does not
// waste hours. After kv.ErrAccessDenied, it has created nothing. Except for a restore, it also deletes abandoned loads.
func Begin[B Bucket[B]](ctx context.Context, c Client[B], p Plan) (*Load[B], error) {
	name := NewName(p.Target, time.Now())
	if p.Restore {
		name = MarkRestore(name)
	}
	if err := p.check(ctx, c, name); err != nil {
		return nil, err
	}
	options, err := OptionsFor(ctx, c, p.Target, p.Contents)
	if err != nil {
		return nil, err
	}
	load := &Load[B]{client: c, plan: p}
	for range createAttempts {
		load.Bucket, err = c.EnsureBucket(ctx, name, options)
		if !errors.Is(err, kv.ErrUnknown) {
			break
		}
	}
	if err != nil {
		return nil, fmt.Errorf("create bucket %q: %w", name, err)
	}
	if !p.Restore {
		load.removeAbandoned(ctx)
	}
	return load, nil
}

// Resume continues the load in a bucket that Begin has created.
func Resume[B Bucket[B]](ctx context.Context, c Client[B], p Plan, b B) (*Load[B], error) {
	if ParseName(b.Name()) == nil { // Delete must never delete another bucket
		return nil, fmt.Errorf("%w: bucket %q is not a load", kv.ErrInvalid, b.Name())
	}
	if err := p.check(ctx, c, b.Name()); err != nil {
		return nil, err
	}
	return &Load[B]{Bucket: b, client: c, plan: p}, nil
}

// check returns an error if it is already known that a load cannot be published.
func (p Plan) check(ctx context.Context, c catalogue, load string) error {
	if err := cmp.Or(kv.CheckBucketName(p.Target), kv.CheckBucketName(cmp.Or(p.KeepAs, p.Target))); err != nil {
		return err
	}
	if _, err := MinPairsOf(p.ReplaceOptions); err != nil {
		return err
	}
	if p.KeepAs == p.Target {
		return ErrKeepAsTarget
	}
	return c.CheckReplace(ctx, p.Target, load, p.ReplaceOptions)
}

// Publish replaces the target with the load. If that fails, the load stays.
func (l *Load[B]) Publish(ctx context.Context, o Options) (*Counts, error) {
	counts, err := l.client.ReplaceWith(ctx, l.plan.Target, l.Bucket.Name(), o)
	if errors.Is(err, kv.ErrTooLarge) && !l.plan.Restore {
		l.removeOverQuota(ctx)
	}
	return counts, err
}

// Delete deletes a load that has failed, even if ctx has ended.
func (l *Load[B]) Delete(ctx context.Context) error {
	return l.client.DeleteBucket(context.WithoutCancel(ctx), l.Bucket.Name())
}

// Unchanged adds to the cause of a failure that the target still has its old contents.
func (l *Load[B]) Unchanged(cause error) error {
	return fmt.Errorf("bucket %q is unchanged: %w", l.plan.Target, cause)
}
