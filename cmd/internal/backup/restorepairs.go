package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/manykv/manykv/cmd/internal/transfer"
	"github.com/manykv/manykv/kv"
)

// This file writes the pairs of one file for a restore.

// write writes the pairs of the buckets. Each key is in only one block, so their order does not matter.
func (s *restoreRun) write(ctx context.Context, r *Reader, skipDamaged bool) error {
	chosen := slices.DeleteFunc(slices.Clone(r.Manifest.Buckets), func(b Bucket) bool { return s.buckets[b.ID] == nil })
	read := newMeter(r)
	before, all := s.seen(), pairsOf(chosen)
	defer s.Watch(func() transfer.Progress { return read.restoring(s.seen()-before, all) })()
	check := r.expected()
	check.gaps = skipDamaged
	s.sender = s.newSender(ctx)
	for b, err := range r.Blocks(ctx) {
		if skipDamaged && errors.Is(err, ErrDamaged) {
			s.Note(fmt.Sprintf("left out: %v", err))
			continue
		}
		var counts bool
		if err == nil {
			read.add(b)
			counts, err = check.counts(b)
		}
		if counts && s.buckets[b.Bucket] != nil {
			err = s.block(r, b)
		}
		if err != nil {
			return s.sender.Wait(err)
		}
	}
	return s.sender.Wait(check.finish())
}

func (s *restoreRun) newSender(ctx context.Context) *transfer.Sender {
	cfg := transfer.Config{Timeout: s.Timeout, Resend: s.to, SpaceWait: s.SpaceWait, Note: s.Note}
	if len(s.lifted) > 0 {
		cfg.SpaceWait = max(cfg.SpaceWait, liftWait)
		cfg.QuotaWait = liftWait
	}
	return cfg.NewSender(ctx)
}

// block starts the batches of a block.
func (s *restoreRun) block(r *Reader, b *Block) error {
	pairs, err := r.Pairs(b)
	if err != nil {
		return err
	}
	if s.skips != nil {
		pairs = slices.DeleteFunc(pairs, func(p Pair) bool { return s.skips(b.Bucket, p.Key) })
		s.skipped.Add(int64(b.Pairs) - int64(len(pairs)))
	}
	for some := range slices.Chunk(pairs, batchKeys) {
		batch := transfer.Batch{Write: func(ctx context.Context) error { return s.batch(ctx, b.Bucket, some) }}
		for i := range some {
			batch.Bytes += int64(len(some[i].Key) + len(some[i].Value))
		}
		if err := s.sender.Send(batch); err != nil {
			return err
		}
	}
	return nil
}

// batch writes pairs. An expired one deletes its key, because it must not leave the value that it replaces.
func (s *restoreRun) batch(ctx context.Context, bucket uint64, some []Pair) error {
	to := s.buckets[bucket]
	changes, written := make([]kv.Change, 0, len(some)), int64(0)
	for i := range some {
		p := &some[i]
		c, alive := p.set(string(p.Key))
		if alive {
			changes = append(changes, c)
			written++
			continue
		}
		s.expired.Add(1)
		s.expiredKeys.record(bucket, p.Key, true)
		if to.existed {
			changes = append(changes, kv.Change{Key: c.Key, Do: kv.ChangeDelete})
		}
	}
	if len(changes) == 0 {
		return nil
	}

	if err := s.apply(ctx, to, changes); err != nil {
		return err
	}
	s.pairs.Add(written)
	to.pairs.Add(written)
	return nil
}

// apply writes changes to a bucket. In a dry run, it only checks them.
func (s *restoreRun) apply(ctx context.Context, to *destination, changes []kv.Change) error {
	err := transfer.CheckChanges(s.Limits, changes)
	if err == nil && to.bucket != nil {
		err = s.sender.Set(ctx, to.bucket, changes)
	}
	if err != nil {
		return fmt.Errorf("bucket %q: %w", to.name, err)
	}
	bytes := 0
	for i := range changes {
		if c := &changes[i]; c.Do == kv.ChangeSet {
			bytes += len(c.Key) + len(c.Value)
		}
	}
	s.bytes.Add(int64(bytes))
	return nil
}

// set returns the change that writes the pair, unless it has expired.
func (p *Pair) set(key string) (c kv.Change, alive bool) {
	c = kv.Change{Key: key, Do: kv.ChangeSet, Value: p.Value, Type: p.Type}
	if p.Expires.IsZero() {
		return c, true
	}
	c.TTL = min(time.Until(p.Expires).Truncate(time.Millisecond), kv.MaxTTL)
	return c, c.TTL > 0
}
