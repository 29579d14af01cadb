package workload

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/kv"
)

// This file and limits_slot.go have the steps of Sessions with Limits. They work on a batch, whose keys are in all
// shards, and on slot keys, which share a slot. Each key is set once, so that a write that is applied late cannot
// undo a later one. Each step reads back all keys that it wrote, whatever the outcome.

const (
	// limitsPace is the shortest pause between two steps. A step moves up to 128 MiB on every node, and the other
	// tasks need the processors too, so the pause after a longer step lasts as long as that step.
	limitsPace = 6 * time.Second
	// limitsCall is the timeout of a call of that size. A read returns up to 64 MiB, and starts over after a timeout.
	// With five nodes on two slow cores, the busy test network carries only about 3 MB/s.
	limitsCall = 2 * time.Minute
	// stepTime limits each step of a burst after the data is stored.
	stepTime = 5 * time.Minute
	// limitsPause is the time between two attempts of a call that must succeed.
	limitsPause = 300 * time.Millisecond
	// day is the unit of TTLs. No run lasts that long, so the remaining TTL tells which write set it.
	day = 24 * time.Hour
	// idBytes is the length of the unique beginning of a key.
	idBytes = 20
)

// limits are the documented limits.
var limits = kv.Limits{}.WithDefaults()

// steps returns the steps that store data, and those that use it up.
func (s *Sessions) steps() (store, use []func(context.Context, *caller) error) {
	store = append(store, s.setSlotKeys, s.setBatch)
	use = append(use, s.expireSlotKeys, s.exceedLimit, s.expireBatch, s.checkSlotKeys, s.deleteBatch, s.setBatch, s.deleteSlotKeys, s.deleteBatch)
	return store, use
}

// runAtLimits takes the steps in turn until running ends.
func (s *Sessions) runAtLimits(ctx, running context.Context) error {
	steps := slices.Concat(s.steps())
	return s.each(ctx, 1, func(ctx context.Context, c *caller, _ int) error {
		next := 0
		return c.repeat(ctx, running, limitsPace, func() error {
			s.turn.Lock()
			began := time.Now()
			err := steps[next%len(steps)](ctx, c)
			s.turn.Unlock()
			next++
			if err == nil {
				wait.For(running, time.Since(began)-limitsPace)
			}
			return err
		})
	})
}

// Burst takes all steps of a task with Limits without pauses, so that a fault is sure to meet them. It stores the
// data and calls stored. Then it gives the data a TTL, checks it, tries to add more, and deletes all of it. Each
// deletion must succeed within stepTime.
func (s *Sessions) Burst(ctx context.Context, stored func() error) (err error) {
	s.turn.Lock()
	defer s.turn.Unlock()
	c := &caller{Access: &s.Access, rand: rand.New(rand.NewPCG(s.Seed, uint64(s.keys.Load())))}
	defer func() { err = errors.Join(err, c.close()) }()
	store, use := s.steps()
	for len(existing(s.slotKeys)) < len(slotSizes) || len(existing(s.batch)) == 0 {
		if err := takeSteps(ctx, c, store...); err != nil {
			return err
		}
		if !wait.For(ctx, limitsPause) {
			return fmt.Errorf("the values cannot be stored: %w", context.Cause(ctx))
		}
	}
	if err := stored(); err != nil {
		return err
	}
	for _, step := range use {
		if err := within(ctx, stepTime, func(ctx context.Context) error { return takeSteps(ctx, c, step) }); err != nil {
			return err
		}
	}
	return nil
}

func takeSteps(ctx context.Context, c *caller, steps ...func(context.Context, *caller) error) error {
	for _, step := range steps {
		if err := step(ctx, c); err != nil {
			return fmt.Errorf("via %s: %w", c.route.Name, err)
		}
	}
	return nil
}

// retryUntilDone repeats a call on changing routes until it succeeds, or fails for another reason than a fault. Full
// disks are no excuse: it is for reads and deletions. No fault explains its error.
func (c *caller) retryUntilDone(ctx context.Context, what string, f func(context.Context, *client.Bucket) error) error {
	for {
		err := c.callWithin(ctx, limitsCall, true, f)
		if err == nil {
			return nil
		}
		if !tolerated(err) || errors.Is(err, kv.ErrNoSpace) || !wait.For(ctx, limitsPause) {
			return fmt.Errorf("%s: %s", what, err.Error())
		}
	}
}

// attempt makes a write of n keys once, and returns their outcomes and its error.
func (s *Sessions) attempt(ctx context.Context, c *caller, n int, write func(context.Context, *client.Bucket) error) ([]kv.Outcome, error) {
	outcomes := slices.Repeat([]kv.Outcome{kv.OutcomeNotApplied}, n) // if it cannot connect
	err := c.callWithin(ctx, limitsCall, true, func(ctx context.Context, b *client.Bucket) error {
		err := write(ctx, b)
		outcomes = writeOutcomes(err, n)
		return err
	})
	if errors.Is(err, kv.ErrNoSpace) {
		s.refused.Add(1)
	}
	return outcomes, err
}

// newKey returns an unused key, with a hash tag unless that is "".
func (s *Sessions) newKey(tag string, keyBytes, valueBytes int) *ownKey {
	name := fmt.Sprintf("%0*d%s", idBytes, s.keys.Add(1), tag)
	return &ownKey{name: name + strings.Repeat("k", keyBytes-len(name)), size: valueBytes}
}

// existing returns the keys that are known to exist.
func existing(keys []*ownKey) []*ownKey {
	return slices.DeleteFunc(slices.Clone(keys), func(k *ownKey) bool { return k.floor == 0 })
}

func namesOf(keys []*ownKey) []string {
	names := make([]string, len(keys))
	for i, k := range keys {
		names[i] = k.name
	}
	return names
}

// store sets new keys in one call.
func (s *Sessions) store(ctx context.Context, c *caller, keys []*ownKey) error {
	pairs := make([]kv.Pair, len(keys))
	for i, k := range keys {
		pairs[i] = kv.Pair{Key: k.name, Value: k.value(1)}
	}
	outcomes, err := s.attempt(ctx, c, len(keys), func(ctx context.Context, b *client.Bucket) error { return b.SetMany(ctx, pairs) })
	if err != nil && !tolerated(err) {
		return err
	}
	for i, k := range keys {
		switch outcomes[i] {
		case kv.OutcomeApplied:
			k.tried, k.floor = 1, 1
			s.written.Add(1)
			s.bytes.Add(int64(len(k.name) + k.size))
		case kv.OutcomeUnknown:
			k.tried = 1
		}
	}
	return s.verify(ctx, c, keys)
}

// setBatch sets a batch of the maximum size, unless there is one: of the most keys, the longest keys or the largest values.
func (s *Sessions) setBatch(ctx context.Context, c *caller) error {
	if len(existing(s.batch)) > 0 {
		return nil
	}
	s.retire(s.batch)
	shapes := []struct{ keys, keyBytes int }{
		{limits.BatchKeys, idBytes},
		{limits.BatchBytes / (limits.KeyBytes + numberBytes), limits.KeyBytes},
		{limits.BatchBytes / limits.ValueBytes, limits.KeyBytes},
	}
	shape := shapes[s.batches%len(shapes)]
	s.batches++
	s.batch = make([]*ownKey, shape.keys)
	for i := range s.batch {
		pairBytes := (limits.BatchBytes + i) / shape.keys // these add up to the limit
		s.batch[i] = s.newKey("", shape.keyBytes, pairBytes-shape.keyBytes)
	}
	return s.store(ctx, c, s.batch)
}

// expireBatch gives each key of the batch a new TTL.
func (s *Sessions) expireBatch(ctx context.Context, c *caller) error {
	keys := existing(s.batch)
	if len(keys) == 0 {
		return nil
	}
	s.days++
	changes := make([]kv.Change, len(keys))
	for i, k := range keys {
		changes[i] = kv.Change{Key: k.name, Do: kv.ChangeTTL, TTL: time.Duration(s.days) * day}
	}
	outcomes, err := s.attempt(ctx, c, len(keys), func(ctx context.Context, b *client.Bucket) error { return b.ChangeMany(ctx, changes) })
	if err != nil && !tolerated(err) {
		return err
	}
	for i, k := range keys {
		switch outcomes[i] {
		case kv.OutcomeApplied:
			k.floorDays, k.triedDays = s.days, s.days
		case kv.OutcomeUnknown:
			k.triedDays = s.days
		}
	}
	return s.verify(ctx, c, s.batch)
}

func (s *Sessions) deleteBatch(ctx context.Context, c *caller) error {
	return s.remove(ctx, c, s.batch)
}

// remove deletes keys, and repeats that for the remaining ones until it succeeds.
func (s *Sessions) remove(ctx context.Context, c *caller, keys []*ownKey) error {
	if len(keys) == 0 {
		return nil
	}
	left := namesOf(keys)
	err := c.retryUntilDone(ctx, fmt.Sprintf("delete %d keys", len(keys)), func(ctx context.Context, b *client.Bucket) error {
		err := b.DeleteMany(ctx, left)
		left = withoutApplied(left, writeOutcomes(err, len(left)))
		return err
	})
	if err != nil {
		return err
	}
	for _, k := range existing(keys) { // the others may still be set by a write in doubt
		k.tried, k.floor = 0, 0
	}
	return s.verify(ctx, c, keys)
}

func withoutApplied(names []string, outcomes []kv.Outcome) (left []string) {
	for i, name := range names {
		if outcomes[i] != kv.OutcomeApplied {
			left = append(left, name)
		}
	}
	return left
}

// retire keeps those keys for Judge that a write in doubt may still set.
func (s *Sessions) retire(keys []*ownKey) {
	keys = slices.DeleteFunc(slices.Clone(keys), func(k *ownKey) bool { return k.tried == 0 })
	if len(keys) > 0 {
		s.retired = append(s.retired, keys)
	}
}

// verify reads keys, and repeats that until it succeeds.
func (s *Sessions) verify(ctx context.Context, c *caller, keys []*ownKey) error {
	return c.retryUntilDone(ctx, fmt.Sprintf("read %d keys", len(keys)), func(ctx context.Context, b *client.Bucket) error {
		return s.checkItems(ctx, b, keys)
	})
}

// checkItems reads keys in as few calls as the limit of an answer allows.
func (s *Sessions) checkItems(ctx context.Context, b *client.Bucket, keys []*ownKey) error {
	from, bytes := 0, 0
	for i, k := range keys {
		if bytes+k.size > limits.AnswerBytes {
			if err := s.checkAnswerOf(ctx, b, keys[from:i]); err != nil {
				return err
			}
			from, bytes = i, 0
		}
		bytes += k.size
	}
	return s.checkAnswerOf(ctx, b, keys[from:])
}

func (s *Sessions) checkAnswerOf(ctx context.Context, b *client.Bucket, keys []*ownKey) error {
	items, err := b.Items(ctx, namesOf(keys))
	if err != nil {
		return err
	}
	for i, k := range keys {
		if err := k.isItem(items[i]); err != nil {
			return err
		}
	}
	s.read.Add(int64(len(keys)))
	return nil
}

// isItem returns an error if an item that was read has the wrong value or TTL. It notes the version.
func (k *ownKey) isItem(item *kv.Item) error {
	if item == nil {
		return k.is(nil, false)
	}
	if err := k.is(item.Value, true); err != nil {
		return err
	}
	days := int((item.TTL + day/2) / day)
	if days < k.floorDays || days > k.triedDays {
		return fmt.Errorf("key %v has a TTL of %d days, want %d (acknowledged, or read before) to %d (written)", k, days, k.floorDays, k.triedDays)
	}
	k.floorDays, k.version = days, item.Version
	return nil
}

// judgeAtLimits reads the keys that may exist, and checks that there are no others: none that was deleted, and
// none whose write was reported as not applied.
func (s *Sessions) judgeAtLimits(ctx context.Context, b *client.Bucket) error {
	allowed := make(map[string]bool)
	for _, keys := range slices.Concat(s.retired, [][]*ownKey{s.batch}, slices.Collect(slices.Chunk(s.slotKeys, withinLimit))) {
		if err := s.checkItems(ctx, b, keys); err != nil {
			return err
		}
		for _, k := range keys {
			allowed[k.name] = k.tried > 0
		}
	}
	for name, err := range b.Keys(ctx, "") {
		if err != nil {
			return err
		}
		if !allowed[name] {
			return fmt.Errorf("key %v exists, but it was deleted or its write was not applied", &ownKey{name: name})
		}
	}
	return nil
}
