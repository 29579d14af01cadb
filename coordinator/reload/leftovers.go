package reload

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/kv"
)

// Nobody can know that a load is abandoned. So a load deletes another one only if it is idle, a newer one
// remains, and there is a further reason: its age, or that the quota would refuse it.

const (
	// abandonedAge spares imports that merely overlap, even one whose load is idle during a long --verify.
	abandonedAge = 12 * time.Hour
	// idleTime is how long a load must keep its number of pairs to count as idle.
	idleTime = 3 * time.Second
	// EstimateDelay is the time after which the cluster's estimates of sizes include a write. They may be a second old.
	EstimateDelay = 2 * time.Second
)

// removeAbandoned deletes the old loads of the target, except the newest of the others, which may still be resumed.
func (l *Load[B]) removeAbandoned(ctx context.Context) {
	earlier := l.earlierLoads(ctx)
	old := slices.DeleteFunc(earlier[:max(0, len(earlier)-1)], func(u Name) bool {
		return time.Since(u.Began) < abandonedAge
	})
	l.removeIdle(ctx, old, "it is idle, and two newer imports have begun")
}

// removeOverQuota deletes the earlier loads that exceed the target's quota, after that has refused this one.
func (l *Load[B]) removeOverQuota(ctx context.Context) {
	target, err := l.client.BucketSize(ctx, l.plan.Target)
	if err != nil || target.Quota == 0 {
		return
	}
	earlier := l.earlierLoads(ctx)
	if len(earlier) == 0 || !wait.For(ctx, EstimateDelay) { // the sizes then include the end of the previous load
		return
	}
	tooLarge := slices.DeleteFunc(earlier, func(u Name) bool {
		size, err := l.client.BucketSize(ctx, u.Bucket)
		return err != nil || size.Bytes <= target.Quota
	})
	l.removeIdle(ctx, tooLarge, "it exceeds the quota too")
}

// earlierLoads returns the loads that have begun earlier for the target, except restores, oldest first. It finds none
// if the target's name was shortened, because they could belong to another bucket.
func (l *Load[B]) earlierLoads(ctx context.Context) (earlier []Name) {
	names, err := l.client.ListBuckets(ctx)
	if err != nil { // the next load tries again
		return nil
	}
	own := ParseName(l.Bucket.Name())
	for _, name := range slices.Sorted(slices.Values(names)) {
		u := ParseName(name)
		if u != nil && u.Target() == l.plan.Target && !u.Restores(l.plan.Target) && name != own.Bucket && !u.Began.After(own.Began) {
			earlier = append(earlier, *u)
		}
	}
	return earlier
}

// removeIdle deletes those of the loads that nobody is filling. It never fails the load.
func (l *Load[B]) removeIdle(ctx context.Context, loads []Name, why string) {
	first := make(map[string]*Count)
	for _, u := range loads {
		if count, err := countExactly(ctx, l.client, u.Bucket); err == nil { // a load without a count stays
			first[u.Bucket] = count
		}
	}
	if len(loads) == 0 || !wait.For(ctx, idleTime) {
		return
	}
	for _, u := range loads {
		second, err := countExactly(ctx, l.client, u.Bucket)
		if err != nil || first[u.Bucket] == nil || *second != *first[u.Bucket] {
			continue
		}
		switch err := l.client.DeleteBucket(ctx, u.Bucket); {
		case err == nil:
			l.note(fmt.Sprintf("deleted the unfinished load %q: %s", u.Bucket, why))
		case !errors.Is(err, kv.ErrNoSuchStore):
			l.note(fmt.Sprintf("warning: cannot delete the unfinished load %q: %v", u.Bucket, err))
		}
	}
}

func (l *Load[B]) note(text string) {
	if l.plan.Note != nil {
		l.plan.Note(text)
	}
}

// countExactly counts a bucket's pairs, however long that takes.
func countExactly[B Bucket[B]](ctx context.Context, c Client[B], name string) (*Count, error) {
	b, err := c.Bucket(ctx, name)
	if err != nil {
		return nil, err
	}
	pairs, err := b.Reading(kv.Linearizable).Count(ctx, "")
	return &Count{Pairs: int64(pairs)}, err
}
