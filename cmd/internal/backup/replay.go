package backup

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/cmd/internal/transfer"
	"github.com/manykv/manykv/internal/chunk"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/kv"
)

const (
	// segmentsAhead is how many segments are opened ahead, because each takes several round trips to S3.
	segmentsAhead = 16
	// mergedBytes is how much of the changes is collected, so that only the last change of each key is written.
	mergedBytes = 32 << 20
)

// RestoreAt writes the state at a moment into a cluster. The zero time selects the latest moment.
func (c Config) RestoreAt(ctx context.Context, a *Archive, at time.Time, to *client.Client, o RestoreOptions) (*Restored, error) {
	began := time.Now()
	p, release, err := c.planAndHold(ctx, a, func(ctx context.Context) (*plan, error) { return planFor(ctx, a, at, o) })
	if err != nil {
		return nil, err
	}
	defer release()
	catalogue, err := a.catalogueAt(ctx, p)
	if err != nil {
		return nil, err
	}
	chosen, err := c.choose(catalogue.Buckets, o)
	if err == nil && len(chosen)+len(catalogue.Users) == 0 { // success would suggest that the data is back
		err = ErrNoBucket
	}
	if err != nil {
		return nil, fmt.Errorf("at %s, %w", p.at, err)
	}
	s, err := c.newRestore(ctx, to, p.last.Cluster)
	if err != nil {
		return nil, err
	}
	done := &Restored{Buckets: len(chosen), At: p.at.Time(), Shards: p.reach}
	if p.omitted != 0 {
		done.Omitted = p.omitted.Time()
		s.Note(fmt.Sprintf("warning: %s is the latest moment that all shards have. This restore omits the writes "+
			"that some have up to %s; --latest-per-shard includes them", p.at, p.omitted))
	}
	switch err := s.writePlan(ctx, a, p, chosen, o, done); {
	case errors.Is(err, ErrHalfRestored):
		return done, err
	case err != nil:
		return nil, err
	}
	return done, s.finish(ctx, done, catalogue.Users, o, began)
}

func planFor(ctx context.Context, a *Archive, at time.Time, o RestoreOptions) (*plan, error) {
	switch {
	case o.LatestPerShard:
		return a.planEachShard(ctx)
	case at.IsZero():
		return a.planLatest(ctx)
	}
	return a.plan(ctx, MomentOf(at))
}

// writePlan restores the chosen buckets, and counts the result in done.
func (s *restoreRun) writePlan(ctx context.Context, a *Archive, p *plan, chosen []Bucket, o RestoreOptions,
	done *Restored) error {
	write := func(s *restoreRun) error {
		if err := s.writeBases(ctx, a, p); err != nil {
			return err
		}
		changes, err := s.replay(ctx, a, p)
		done.Changes = max(done.Changes, changes) // writeAgain repeats some of them
		return err
	}
	n, err := needsOf(ctx, a, p, chosen)
	if err != nil {
		return err
	}
	if err := s.check(ctx, n, chosen, write); err != nil {
		return err
	}
	for i := range chosen { // an estimate for chooseLoads; changes may fill a bucket that the bases lack
		chosen[i].Pairs = max(n.pairs[chosen[i].ID], 1)
	}
	s.expiredKeys = &expiredKeys{hashes: make(map[uint64]struct{})}
	if err := s.fill(ctx, chosen, o, done.At, write); err != nil {
		return err
	}
	done.BasePairs = s.pairs.Load()
	done.Expired = int64(len(s.expiredKeys.hashes))
	done.MoreExpired = s.expiredKeys.overflowed
	done.Pairs, err = s.countPairs(ctx)
	if err != nil { // no reason to repeat a restore
		done.Uncounted = true
		s.Note(fmt.Sprintf("warning: all pairs are restored, but could not be counted: %v", err))
	}
	return nil
}

// writeBases writes each slot from its newest base.
func (s *restoreRun) writeBases(ctx context.Context, a *Archive, p *plan) error {
	for i := range p.bases {
		r, err := a.openBase(ctx, p.bases[i], p.last.Cluster)
		if err != nil {
			return err
		}
		s.skips = func(bucket uint64, key []byte) bool { return p.baseOf(bucket, key) != &p.bases[i] }
		err = s.write(ctx, r, false)
		r.Close()
		if err != nil {
			return fmt.Errorf("%s: %w", a.place.path(p.bases[i].Name), err)
		}
	}
	return nil
}

// replay writes the changes from the bases up to the plan's moment, and returns their number.
func (s *restoreRun) replay(ctx context.Context, a *Archive, p *plan) (int64, error) {
	first, last := p.bases[0].Segment, p.last.Chain.Number
	var segments, replayed atomic.Int64
	defer s.Watch(func() transfer.Progress {
		progress := transfer.Progress{Done: segments.Load(), Total: int64(last - first + 1)}
		progress.Text = fmt.Sprintf("restore: %d changes from %d of %d files", replayed.Load(), progress.Done, progress.Total)
		return progress
	})()
	s.sender = s.newSender(ctx)
	merged := make(map[uint64]map[string]*Change)
	bytes := 0
	for r, err := range a.read(ctx, first, last) {
		if err != nil {
			return 0, s.sender.Wait(err)
		}
		err = a.eachChange(ctx, r, func(c *Change) error {
			bytes += len(c.Key) + len(c.Value) + changeOverhead // even a change that is skipped stays in memory with its block
			if s.buckets[c.Bucket] != nil && p.includes(r.Manifest.Chain.Number, c) {
				if merged[c.Bucket] == nil {
					merged[c.Bucket] = make(map[string]*Change)
				}
				merged[c.Bucket][string(c.Key)] = c
				replayed.Add(1)
			}
			if bytes < mergedBytes {
				return nil
			}
			bytes = 0
			return s.sendMerged(merged)
		})
		if err != nil {
			return 0, s.sender.Wait(err)
		}
		segments.Add(1)
	}
	return replayed.Load(), s.sender.Wait(s.sendMerged(merged))
}

// sendMerged starts the batches for the last change of each key, and empties merged.
func (s *restoreRun) sendMerged(merged map[uint64]map[string]*Change) error {
	defer clear(merged)
	for bucket, byKey := range merged {
		s.buckets[bucket].changed = true
		all := slices.Collect(maps.Keys(byKey))
		size := func(i int) (keys, bytes int) { return 1, len(all[i]) + len(byKey[all[i]].Value) }
		for from, to := range chunk.Slice(len(all), batchKeys, pageBytes, size) {
			keys := all[from:to]
			changes := make([]*Change, len(keys))
			batch := transfer.Batch{Keys: keys, Write: func(ctx context.Context) error { return s.writeChanges(ctx, keys, changes, s.buckets[bucket]) }}
			for i, key := range keys {
				changes[i] = byKey[key]
				batch.Bytes += int64(len(key) + len(changes[i].Value))
			}
			if err := s.sender.Send(batch); err != nil {
				return err
			}
		}
	}
	return nil
}

func (s *restoreRun) writeChanges(ctx context.Context, keys []string, changes []*Change, to *destination) error {
	batch := make([]kv.Change, len(changes))
	for i, c := range changes {
		var alive bool
		batch[i], alive = c.set(keys[i])
		s.expiredKeys.record(c.Bucket, c.Key, !alive && !c.Deleted)
		if c.Deleted || !alive { // a pair that has expired since must not leave its previous value
			batch[i] = kv.Change{Key: keys[i], Do: kv.ChangeDelete}
		}
	}
	return s.apply(ctx, to, batch)
}

// read yields the segments with some numbers in order, and checks that each continues the previous one. It ends
// after an error. A segment is valid until the next one.
func (a *Archive) read(ctx context.Context, first, last uint64) iter.Seq2[*Reader, error] {
	return func(yield func(*Reader, error) bool) {
		var previous *Manifest
		for from := first; from <= last; from += segmentsAhead {
			n := int(min(segmentsAhead, last-from+1))
			readers, errs := make([]*Reader, n), make([]error, n)
			wait.EachLimited(n, n, func(i int) { readers[i], errs[i] = a.openSegment(ctx, from+uint64(i)) })
			more := true
			for i, r := range readers {
				err := errs[i]
				if err == nil && previous != nil && (r.Manifest.Chain.Previous != previous.Chain.ID || r.Manifest.Cluster != previous.Cluster) {
					err = a.forkError(r.Manifest.Chain.Number)
				}
				more = more && yield(r, err) && err == nil
				if r != nil {
					previous = &r.Manifest
					r.Close()
				}
			}
			if !more {
				return
			}
		}
	}
}

// eachChange calls visit with the changes of a segment, which it may keep, and checks that none is missing.
func (a *Archive) eachChange(ctx context.Context, r *Reader, visit func(*Change) error) error {
	inSegment := func(err error) error {
		if err == nil {
			return nil
		}
		return fmt.Errorf("%s: %w", a.place.path(segmentName(r.Manifest.Chain.Number)), err)
	}
	check := r.expected()
	for b, err := range r.Blocks(ctx) {
		var changes []Change
		if err == nil {
			_, err = check.counts(b)
		}
		if err == nil {
			changes, err = r.Changes(b)
		}
		if err != nil {
			return inSegment(err)
		}
		for i := range changes {
			if err := visit(&changes[i]); err != nil {
				return err
			}
		}
	}
	return inSegment(check.finish())
}
