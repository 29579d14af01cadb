package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/manykv/manykv/cmd/internal/transfer"
	"github.com/manykv/manykv/kv"
)

// A bucket may hold more than its quota, so a restore sets quotas only after it has written the pairs.

const (
	// liftWait is how long nodes may still refuse writes after a quota was lifted.
	liftWait = 30 * time.Second
	// liftedQuota replaces a quota while a restore writes. If the restore is killed, the next one can
	// distinguish a lifted quota from a removed one.
	liftedQuota = 1 << 60
)

// liftQuotas chooses the quotas to restore. An existing bucket keeps a quota that differs from the
// backup's; restoreusers.go explains what happens if it has none. An equal one is lifted until the
// pairs are written.
func (s *restoreRun) liftQuotas(ctx context.Context, chosen []Bucket, o RestoreOptions) error {
	s.quotas = slices.DeleteFunc(slices.Clone(chosen), func(b Bucket) bool { return b.Quota == 0 })
	if len(s.quotas) == 0 || !o.Existing {
		return nil
	}
	there, err := s.to.Catalogue(ctx)
	if errors.Is(err, kv.ErrAccessDenied) { // restoreQuotas will warn
		return nil
	}
	if err != nil {
		return err
	}
	current := make(map[string]int64)
	for _, b := range there.Buckets {
		current[b.Name] = b.Quota
	}
	var restored, kept, imposed, unlimited []Bucket
	for _, b := range s.quotas {
		switch quota, to := current[b.Name], s.buckets[b.ID]; {
		case quota == b.Quota, quota == liftedQuota:
			s.lifted = append(s.lifted, b)
			unlimited = append(unlimited, Bucket{Name: b.Name, Quota: liftedQuota})
		case quota != 0, to.original:
			kept = append(kept, b)
			continue
		case to.existed:
			imposed = append(imposed, b)
		}
		restored = append(restored, b)
	}
	s.quotas = restored
	if len(kept) > 0 {
		s.Note("not restoring the quotas of these buckets, which were changed or removed: " + abbreviate(namesOf(kept)))
	}
	if len(imposed) > 0 {
		s.Note("warning: these buckets have no quota, and get the one in the backup: " + abbreviate(namesOf(imposed)))
	}
	return s.setQuotas(ctx, unlimited)
}

// restoreQuotas sets the quotas after the pairs were written. If that has failed, it only puts back those that were lifted.
func (s *restoreRun) restoreQuotas(ctx context.Context, failure error) error {
	if failure != nil {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), s.Timeout)
		defer cancel()
		if err := s.setQuotas(ctx, s.lifted); err != nil {
			s.Note(fmt.Sprintf("warning: these buckets may lack their quotas until the restore is repeated: %s: %v", abbreviate(namesOf(s.lifted)), err))
		}
		return failure
	}
	err := s.setQuotas(ctx, s.quotas)
	if errors.Is(err, kv.ErrAccessDenied) || errors.Is(err, kv.ErrInvalid) { // the pairs matter more
		s.Note(fmt.Sprintf("warning: the quotas of %s were not restored: %v", abbreviate(namesOf(s.quotas)), err))
		return nil
	}
	return err
}

// setQuotas sets the quotas of buckets. The first goes alone, because a refusal would apply to all.
func (s *restoreRun) setQuotas(ctx context.Context, buckets []Bucket) error {
	set := func(b *Bucket) error {
		err := transfer.Retry(ctx, s.Timeout, func(ctx context.Context) error { return s.to.SetQuota(ctx, b.Name, b.Quota) })
		if err != nil {
			return fmt.Errorf("set the quota of bucket %q to %d bytes: %w", b.Name, b.Quota, err)
		}
		return nil
	}
	if len(buckets) == 0 {
		return nil
	}
	if err := set(&buckets[0]); err != nil {
		return err
	}
	calls, failed := errgroup.WithContext(ctx)
	calls.SetLimit(bucketsAtOnce)
	for i := 1; i < len(buckets) && failed.Err() == nil; i++ {
		calls.Go(func() error { return set(&buckets[i]) })
	}
	return errors.Join(calls.Wait(), context.Cause(ctx))
}
