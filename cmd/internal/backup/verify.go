package backup

import (
	"context"
	"fmt"
	"sync/atomic"
	"unicode/utf8"

	"github.com/manykv/manykv/cmd/internal/transfer"
	"github.com/manykv/manykv/sharding"
)

// blocks checks that the blocks of a backup match its manifest.
type blocks struct {
	want map[sharding.Shard]Shard
	got  map[sharding.Shard]Shard
	gaps bool // missing blocks are allowed
}

func (r *Reader) expected() *blocks {
	c := &blocks{want: make(map[sharding.Shard]Shard), got: make(map[sharding.Shard]Shard)}
	for _, s := range r.Manifest.Shards {
		c.want[s.Shard] = s
	}
	return c
}

// counts reports whether a block is part of the backup, rather than of an abandoned attempt.
func (c *blocks) counts(b *Block) (bool, error) {
	want, ok := c.want[b.Shard]
	switch {
	case !ok || b.Attempt > want.Attempt:
		return false, damaged("block %d of shard %d, attempt %d, which is not in the manifest", b.Number, b.Shard, b.Attempt)
	case b.Attempt < want.Attempt:
		return false, nil
	}
	got := c.got[b.Shard]
	if b.Number < got.Blocks || b.Number > got.Blocks && !c.gaps {
		return false, damaged("block %d of shard %d follows block %d", b.Number, b.Shard, int64(got.Blocks)-1)
	}
	got.Blocks = b.Number + 1
	got.Pairs += int64(b.Pairs)
	c.got[b.Shard] = got
	return true, nil
}

// finish returns an error if blocks are missing.
func (c *blocks) finish() error {
	if c.gaps {
		return nil
	}
	for shard, want := range c.want {
		if got := c.got[shard]; got.Blocks != want.Blocks || got.Pairs != want.Pairs {
			return damaged("shard %d has %d pairs in %d blocks, want %d in %d", shard, got.Pairs, got.Blocks, want.Pairs, want.Blocks)
		}
	}
	return nil
}

// Verify reads a whole backup. It returns ErrDamaged if anything in the backup was modified.
func (c Config) Verify(ctx context.Context, r *Reader) error {
	c = c.withDefaults()
	read := newMeter(r)
	defer c.Watch(read.verifying)()
	check, buckets := r.expected(), make(map[uint64]int64)
	for b, err := range r.Blocks(ctx) {
		if err != nil {
			return err
		}
		read.add(b)
		pairs, err := r.Pairs(b)
		if err != nil {
			return err
		}
		for i := range pairs {
			if !utf8.Valid(pairs[i].Key) {
				return damaged("key %q", pairs[i].Key)
			}
		}
		counts, err := check.counts(b)
		if err != nil {
			return err
		}
		if counts {
			buckets[b.Bucket] += int64(len(pairs))
		}
	}
	for i := range r.Manifest.Buckets {
		if b := &r.Manifest.Buckets[i]; buckets[b.ID] != b.Pairs {
			return damaged("bucket %q has %d pairs, want %d", b.Name, buckets[b.ID], b.Pairs)
		}
	}
	return check.finish()
}

// VerifyArchive reads all files that the moments of an archive need. It returns ErrDamaged if one is missing or was
// modified, and otherwise the number of files.
func (c Config) VerifyArchive(ctx context.Context, a *Archive) (files int, err error) {
	c = c.withDefaults()
	inv, err := a.inventory(ctx)
	if err != nil {
		return 0, err
	}
	if len(inv.periods) == 0 {
		return 0, inv.refusal(0)
	}
	for _, r := range inv.runs {
		n, err := c.verifyRun(ctx, a, r, inv.basesInUse(r))
		if err != nil {
			return 0, err
		}
		files += n
	}
	if lost := inv.lastLoss().err; lost != nil {
		return files, fmt.Errorf("%w; the moments that --list shows are intact", lost)
	}
	return files, nil
}

// basesInUse returns the bases of a run that its moments need or will need, from old to new.
func (inv *inventory) basesInUse(r *run) (bases []Base) {
	for _, s := range inv.spans {
		if s.run == r && s.to >= MomentOf(inv.periods[0].From) {
			bases = append(bases, s.bases...)
		}
	}
	if r.end == inv.newest && len(inv.losses) == 0 {
		bases = append(bases, r.end.Chain.Bases...)
	}
	return distinctBases(bases)
}

// verifyRun reads some bases, and the segments of a run from the first of them on.
func (c Config) verifyRun(ctx context.Context, a *Archive, r *run, bases []Base) (files int, err error) {
	if len(bases) == 0 {
		return 0, nil
	}
	first, last := bases[0].Segment, r.end.Chain.Number
	err = c.verifySegments(ctx, a, first, last)
	for i := 0; i < len(bases) && err == nil; i++ {
		err = c.verifyBase(ctx, a, bases[i], r.end.Cluster)
	}
	return int(last-first+1) + len(bases), err
}

func (c Config) verifySegments(ctx context.Context, a *Archive, first, last uint64) error {
	var done atomic.Int64
	defer c.Watch(func() transfer.Progress {
		p := transfer.Progress{Done: done.Load(), Total: int64(last - first + 1)}
		p.Text = fmt.Sprintf("verify: %d of %d files with changes", p.Done, p.Total)
		return p
	})()
	for r, err := range a.read(ctx, first, last) {
		if err == nil {
			err = a.eachChange(ctx, r, func(*Change) error { return nil })
		}
		if err != nil {
			return err
		}
		done.Add(1)
	}
	return nil
}

func (c Config) verifyBase(ctx context.Context, a *Archive, b Base, cluster string) error {
	r, err := a.openBase(ctx, b, cluster)
	if err != nil {
		return err
	}
	defer r.Close()
	if err := c.Verify(ctx, r); err != nil {
		return fmt.Errorf("%s: %w", a.place.path(b.Name), err)
	}
	return nil
}
