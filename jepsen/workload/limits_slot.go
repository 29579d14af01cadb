package workload

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/kv"
)

// slotSizes are the sizes of the slot keys' values. The first withinLimit of them add up to what one atomic change
// may touch, and the last one exceeds that. The small ones at both ends are cheap to read during a change.
var slotSizes = slices.Concat(
	[]int{numberBytes},
	slices.Repeat([]int{kv.MaxValueBytes}, kv.MaxTouchedBytes/kv.MaxValueBytes-1),
	[]int{kv.MaxValueBytes - 2*numberBytes, numberBytes, numberBytes},
)

var withinLimit = len(slotSizes) - 1

// observePace is how often the first and the last slot key are read during a change.
const observePace = 10 * time.Millisecond

// setSlotKeys sets the slot keys that are missing. If all are, they get another slot.
func (s *Sessions) setSlotKeys(ctx context.Context, c *caller) error {
	if len(existing(s.slotKeys)) == 0 {
		s.tag = fmt.Sprintf("{%d}", s.keys.Load())
	}
	for i, size := range slotSizes {
		if i == len(s.slotKeys) {
			s.slotKeys = append(s.slotKeys, s.newKey(s.tag, limits.KeyBytes, size))
		}
		if s.slotKeys[i].floor > 0 {
			continue
		}
		s.retire(s.slotKeys[i : i+1])
		s.slotKeys[i] = s.newKey(s.tag, limits.KeyBytes, size)
		if err := s.store(ctx, c, s.slotKeys[i:i+1]); err != nil || s.slotKeys[i].floor == 0 {
			return err
		}
	}
	return nil
}

// allowed returns the slot keys that one change may touch.
func (s *Sessions) allowed() []*ownKey {
	return existing(s.slotKeys[:min(len(s.slotKeys), withinLimit)])
}

func (s *Sessions) expireSlotKeys(ctx context.Context, c *caller) error {
	return s.change(ctx, c, s.allowed(), kv.ChangeTTL)
}

func (s *Sessions) checkSlotKeys(ctx context.Context, c *caller) error {
	return s.change(ctx, c, s.allowed(), kv.ChangeNothing)
}

// exceedLimit makes a change that touches a few bytes too many if all slot keys exist.
func (s *Sessions) exceedLimit(ctx context.Context, c *caller) error {
	kinds := []kv.ChangeKind{kv.ChangeTTL, kv.ChangeNothing, kv.ChangeDelete}
	return s.change(ctx, c, existing(s.slotKeys), kinds[c.rand.IntN(len(kinds))])
}

// deleteSlotKeys deletes as much as one change may, and then the rest.
func (s *Sessions) deleteSlotKeys(ctx context.Context, c *caller) error {
	if err := s.change(ctx, c, s.allowed(), kv.ChangeDelete); err != nil {
		return err
	}
	return s.remove(ctx, c, existing(s.slotKeys))
}

// change checks the versions of keys and does the same to each, in one atomic change. Readers must see all of it
// or nothing, during the call and after it.
func (s *Sessions) change(ctx context.Context, c *caller, keys []*ownKey, do kv.ChangeKind) error {
	if len(keys) < 2 {
		return nil
	}
	s.days++
	changes, touched := make([]kv.Change, len(keys)), 0
	for i, k := range keys {
		changes[i] = kv.Change{Key: k.name, Check: true, Version: k.version, Do: do}
		if do == kv.ChangeTTL {
			changes[i].TTL = time.Duration(s.days) * day
		}
		touched += k.size
	}
	var observer errgroup.Group
	outcomes, err := s.attempt(ctx, c, len(keys), func(ctx context.Context, b *client.Bucket) error {
		during, stop := context.WithCancel(ctx)
		defer stop()
		observer.Go(func() error { return observe(during, b.Items, keys[0], keys[len(keys)-1]) })
		_, err := b.Change(ctx, changes...)
		return err
	})
	if err := errors.Join(observer.Wait(), checkAnswer(err, outcomes[0], do, touched)); err != nil {
		return fmt.Errorf("a change of kind %d on %d values with %d bytes: %w", do, len(keys), touched, err)
	}
	applied := outcomes[0] == kv.OutcomeApplied
	if outcomes[0] == kv.OutcomeUnknown && do != kv.ChangeNothing {
		applied, err = s.settle(ctx, c, keys)
		if err != nil {
			return err
		}
	}
	if applied {
		s.noteChange(keys, do)
	}
	return s.verify(ctx, c, keys[:min(len(keys), withinLimit)])
}

// noteChange records what keys must look like after a change.
func (s *Sessions) noteChange(keys []*ownKey, do kv.ChangeKind) {
	s.changes.Add(1)
	for _, k := range keys {
		switch do {
		case kv.ChangeTTL:
			k.floorDays, k.triedDays = s.days, s.days
		case kv.ChangeDelete:
			k.tried, k.floor = 0, 0
		}
	}
}

// checkAnswer returns an error if a change that touches so many bytes, and checks the right versions, must not end so.
func checkAnswer(err error, outcome kv.Outcome, do kv.ChangeKind, touched int) error {
	switch tooLarge := touched > kv.MaxTouchedBytes; {
	case tooLarge && outcome == kv.OutcomeApplied:
		return fmt.Errorf("it was applied, but the limit is %d bytes", kv.MaxTouchedBytes)
	case tooLarge && errors.Is(err, kv.ErrTooLarge):
		return nil
	case err == nil, tolerated(err) && (do == kv.ChangeTTL || !errors.Is(err, kv.ErrNoSpace)):
		return nil
	default:
		return errors.New(err.Error()) // so that it does not match the errors that faults explain
	}
}

// settle reports whether a change in doubt was applied. First it deletes a key that the change checks, so that
// it cannot be applied later. Client.Retry would not do: the caller may have closed its client.
func (s *Sessions) settle(ctx context.Context, c *caller, keys []*ownKey) (applied bool, err error) {
	if err := s.remove(ctx, c, keys[:1]); err != nil {
		return false, err
	}
	last := keys[len(keys)-1]
	err = c.retryUntilDone(ctx, "read a key after a change in doubt", func(ctx context.Context, b *client.Bucket) error {
		_, version, _, err := b.GetVersion(ctx, last.name)
		applied = version != last.version
		return err
	})
	return applied, err
}

var errTorn = errors.New("a reader saw only a part of an atomic change")

// observe reads two keys of a change in turn until ctx ends. Once one has changed, both must have.
func observe(ctx context.Context, read func(context.Context, []string) ([]*kv.Item, error), keys ...*ownKey) error {
	var changed *ownKey
	for ctx.Err() == nil {
		for _, k := range keys {
			items, err := read(ctx, []string{k.name})
			switch {
			case err != nil: // the read after the change reports errors that last
			case items[0] == nil || items[0].Version != k.version:
				changed = k
			case changed != nil:
				return fmt.Errorf("%w: key %v had changed, and then key %v had not", errTorn, changed, k)
			}
		}
		wait.For(ctx, observePace)
	}
	return nil
}
