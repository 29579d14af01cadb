package catalogue

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2"

	"github.com/manykv/manykv/internal/bucketid"
	"github.com/manykv/manykv/kv"
)

// A hold stops all writes to a bucket for a moment, so that a copy can catch up and then replace it. It is a pending
// switch in which the bucket takes its own name: shards refuse the old handle, and lookups wait, so only the holder
// knows the new one. Either the copy's switch takes its place, or it ends like any switch, and clients get that handle.
// Both are entries of the catalogue, so a copy never replaces a bucket that has been released.

// Step is the part that a switch's first entry plays in a hold. The numbers are part of the format.
type Step uint8

// The steps.
const (
	NoHold     Step = 0
	BeginHold  Step = 1 // check the switch, but only hold its target
	FinishHold Step = 2 // begin the switch only if its target is still held
)

// Held returns the new handle of the bucket that is held, or 0 if the switch is not a hold.
func (w Switch) Held() uint64 {
	if r := w.Source(); r.From == r.To {
		return r.Handle
	}
	return 0
}

// admits returns why a switch cannot begin while w is pending, or nil.
func (w Switch) admits(q SwitchRequest) error {
	switch {
	case q.Step == FinishHold && (q.Target == 0 || w.Held() != q.Target):
		return fmt.Errorf("%w: bucket %q is no longer held, and may have newer writes", kv.ErrConflict, q.To)
	case q.Step != FinishHold && w.Renames != nil:
		return w.Busy()
	}
	return nil
}

// beginHold records the hold of a bucket. The binding changes at once, so that nodes can check the holder's rights.
func (s *State) beginHold(b *pebble.Batch, name string, held Binding) error {
	held.Handle = bucketid.Next(held.Handle)
	held.LostName = cmp.Or(held.LostName, name) // a plain handle would pass the fence
	plan := Switch{Shards: len(s.Map.Groups), Renames: []Rename{{From: name, To: name, Binding: held}}}
	return errors.Join(b.Set(bindingKey(held.ID()), held.append(nil), nil), b.Set(metaKey(tagSwitch, ""), plan.append(nil), nil))
}
