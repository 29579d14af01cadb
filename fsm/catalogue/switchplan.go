package catalogue

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2"

	"github.com/manykv/manykv/internal/bucketid"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// SwitchRequest asks that a bucket, the source, takes a name. The target is the bucket that has that name.
type SwitchRequest struct {
	From, To string // the source's name before and after the switch
	KeepAs   string // the target's name after the switch; empty if it is deleted
	// These are the handles that the leader has checked. Target is 0 if the name is free.
	Source, Target uint64
	Step           Step
	Kept           uint64 // see wire.BucketRequest; 0 before codec.KeptPairsVersion
}

// IsDoneBy reports whether the source has a binding as the result of this request.
func (q SwitchRequest) IsDoneBy(b Binding) bool { return b.Handle == bucketid.Next(q.Source) }

// CheckSwitch returns why the buckets do not allow a switch, or nil.
func CheckSwitch(from pebble.Reader, q SwitchRequest) error {
	names, err := readSwitchNames(from, q)
	if err != nil {
		return err
	}
	return names.check(q)
}

// switchNames describes the buckets that have the names in a request. A free name has the zero Binding.
type switchNames struct {
	source, target, kept Binding
	lostOption           error // set if the source lacks an option on which the target's users may rely
}

func readSwitchNames(from pebble.Reader, q SwitchRequest) (switchNames, error) {
	source, sourceErr := BindingOf(from, q.From)
	target, targetErr := BindingOf(from, q.To)
	kept, keptErr := BindingOf(from, q.KeepAs)
	if err := errors.Join(sourceErr, targetErr, keptErr); err != nil {
		return switchNames{}, err
	}

	sourceOrder, sourceErr := BucketOrder(from, source.ID())
	targetOrder, targetErr := BucketOrder(from, target.ID())
	names := switchNames{source: source, target: target, kept: kept}
	if source.KeptFrom != q.To { // undoing a replacement is always allowed
		names.lostOption = sharding.CheckReplacement(q.To, q.From,
			sharding.OptionsOf(target.Handle, targetOrder.Ordered), sharding.OptionsOf(source.Handle, sourceOrder.Ordered))
	}
	return names, errors.Join(sourceErr, targetErr)
}

func (n switchNames) check(q SwitchRequest) error {
	if err := cmp.Or(kv.CheckBucketName(q.From), kv.CheckBucketName(q.To), kv.CheckBucketName(cmp.Or(q.KeepAs, q.To))); err != nil {
		return err
	}
	switch {
	case q.From == q.To:
		return fmt.Errorf("%w: bucket %q already has that name", kv.ErrInvalid, q.From)
	case q.KeepAs == q.To:
		return fmt.Errorf("%w: the old contents of %q need another name", kv.ErrInvalid, q.To)
	case n.source.Handle == 0 || n.source.Handle != q.Source:
		return fmt.Errorf("%w: %q was deleted, renamed or replaced meanwhile", kv.ErrNoSuchStore, q.From)
	case n.target.Handle != q.Target: // the caller tries again, and the leader repeats its checks
		return fmt.Errorf("%w: bucket %q has just changed", kv.ErrBusy, q.To)
	case n.target.Handle == 0 && q.Step != NoHold:
		return fmt.Errorf("%w: %q", kv.ErrNoSuchStore, q.To)
	case n.target.Handle == 0:
		return checkRenames(q.From, n.source)
	case q.KeepAs != "" || q.Step == BeginHold:
		return cmp.Or(q.CheckKeepAs(n.kept), checkRenames(q.From, n.source), checkRenames(q.To, n.target), n.lostOption)
	}
	return cmp.Or(checkRenames(q.From, n.source), n.lostOption)
}

// CheckKeepAs refuses to delete an unrelated bucket to make room for the old contents. kept is the binding of q.KeepAs.
func (q SwitchRequest) CheckKeepAs(kept Binding) error {
	if kept.Handle != 0 && kept.KeptFrom != q.To {
		return fmt.Errorf("%w: bucket %q does not have earlier contents of %q; choose another name for the kept contents",
			kv.ErrExists, q.KeepAs, q.To)
	}
	return nil
}

// checkRenames refuses another name for a bucket whose generations are used up. The last one is for its replacement.
func checkRenames(name string, b Binding) error {
	if names := bucketid.Generation(b.Handle); names >= bucketid.MaxGeneration-1 {
		return fmt.Errorf("%w: the contents of %q have had %d names, which is the limit; copy them into a new bucket", kv.ErrTooLarge, name, names)
	}
	return nil
}

// renames returns the steps for a request that check has accepted.
func (n switchNames) renames(q SwitchRequest) (all []Rename) {
	if n.target.Handle != 0 {
		if n.kept.Handle != 0 && q.KeepAs != q.From {
			all = append(all, n.kept.rename(q.KeepAs, "", Binding{}))
		}
		displaced := n.target.rename(q.To, q.KeepAs, n.kept)
		displaced.KeptFrom = q.To
		displaced.LostName = cmp.Or(displaced.LostName, q.To)
		all = append(all, displaced)
	}
	return append(all, n.source.rename(q.From, q.To, n.target))
}

// rename returns the step in which a bucket takes a name from its owner, which is the zero Binding if the name is free.
func (b Binding) rename(from, to string, owner Binding) Rename {
	b.Handle = bucketid.Next(b.Handle)
	b.Origin = cmp.Or(owner.Origin, b.Handle)
	b.Predecessor = owner.ID()
	if to == "" {
		return Rename{From: from, Binding: b}
	}
	b.KeptFrom = ""
	if b.LostName == to {
		b.LostName = ""
	}
	return Rename{From: from, To: to, Binding: b}
}
