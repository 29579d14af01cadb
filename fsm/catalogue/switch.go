package catalogue

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/manykv/manykv/fsm/internal/logentry"
	"github.com/manykv/manykv/fsm/internal/pebblerow"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/kv"
)

// A switch gives a bucket another name, and displaces the bucket that had it. One entry records the plan
// (switchplan.go). The leader then sends its fences to all shards, and a second entry changes the names. So no
// client finds the new contents while any shard still serves the old ones. Only one switch is under way at a time,
// and no shard splits meanwhile.

// Switch is the plan of a switch. The zero value means that there is none.
type Switch struct {
	Shards int // the number of data shards
	// Renames begin with the displaced buckets, and end with the one that takes the name.
	Renames []Rename
}

// Rename is the part of a switch that concerns one bucket.
type Rename struct {
	From, To string // To is empty if the bucket is deleted
	Binding         // as it is after the switch
}

// Source returns the rename of the bucket that takes the name, or the zero value if there is no switch.
func (w Switch) Source() Rename {
	if len(w.Renames) == 0 {
		return Rename{}
	}
	return w.Renames[len(w.Renames)-1]
}

// Affects reports whether the switch changes what a name refers to.
func (w Switch) Affects(name string) bool {
	return name != "" && slices.ContainsFunc(w.Renames, func(r Rename) bool { return r.From == name || r.To == name })
}

// append encodes a switch: shards u32 · count varint · count × (from string · to string · binding).
func (w Switch) append(dst []byte) []byte {
	dst = binary.BigEndian.AppendUint32(dst, uint32(w.Shards))
	dst = binary.AppendUvarint(dst, uint64(len(w.Renames)))
	for _, r := range w.Renames {
		dst = r.append(codec.AppendString(codec.AppendString(dst, r.From), r.To))
	}
	return dst
}

// PendingSwitch returns the switch that is under way, or the zero value.
func PendingSwitch(from pebble.Reader) (Switch, error) {
	row, err := pebblerow.Get(from, metaKey(tagSwitch, ""))
	if err != nil || row == nil {
		return Switch{}, err
	}
	d := codec.NewDecoder(row)
	w := Switch{Shards: int(d.U32())}
	for range d.Count(1) {
		w.Renames = append(w.Renames, Rename{From: d.String(), To: d.String(), Binding: decodeBinding(d)})
	}
	if err := d.Finish(); err != nil {
		return Switch{}, fmt.Errorf("fsm: the row of the pending switch: %w", err)
	}
	return w, nil
}

// Busy returns the error of a call that must wait for the switch.
func (w Switch) Busy() error {
	if w.Held() != 0 {
		return fmt.Errorf("%w: bucket %q is held for the last step of its conversion", kv.ErrBusy, w.Source().From)
	}
	return fmt.Errorf("%w: bucket %q is taking the name %q, which needs every shard", kv.ErrBusy, w.Source().From, w.Source().To)
}

// checkNotSwitching returns a refusal if a pending switch affects a name.
func checkNotSwitching(from pebble.Reader, name string) (refusal, err error) {
	pending, err := PendingSwitch(from)
	if pending.Affects(name) {
		return pending.Busy(), nil
	}
	return nil, err
}

// AppendBeginSwitch appends the command that records the plan for a switch. It fails with kv.ErrBusy
// during a split or another switch, and otherwise as CheckSwitch does.
//
//	begin-switch  from string · to string · keep as string · source u64 · target u64 ·
//	              step u8, unless it is NoHold and ends the command · kept u64, unless it is 0
func AppendBeginSwitch(dst []byte, q SwitchRequest) []byte {
	dst = codec.AppendHeader(dst, codec.KindBeginSwitch)
	for _, name := range []string{q.From, q.To, q.KeepAs} {
		dst = codec.AppendString(dst, name)
	}
	dst = binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(dst, q.Source), q.Target)
	if q.Step != NoHold || q.Kept != 0 {
		dst = append(dst, byte(q.Step))
	}
	if q.Kept != 0 {
		dst = binary.BigEndian.AppendUint64(dst, q.Kept)
	}
	return dst
}

func (s *State) beginSwitch(b *pebble.Batch, body *codec.Decoder) (Result, error) {
	q := SwitchRequest{From: body.String(), To: body.String(), KeepAs: body.String(), Source: body.U64(), Target: body.U64()}
	if body.Left() > 0 && s.Version >= codec.OneSlotVersion {
		q.Step = Step(body.U8())
		if q.Step == NoHold && s.Version >= codec.KeptPairsVersion {
			q.Kept = body.U64()
		} else if q.Step != BeginHold && q.Step != FinishHold {
			body.Fail("step %d of a switch", q.Step)
		}
	}
	if err := body.Finish(); err != nil {
		return Result{Err: logentry.Invalid(err)}, nil
	}
	switch pending, err := PendingSwitch(b); {
	case err != nil:
		return Result{}, err
	case s.Map == nil || s.Version < codec.SwitchVersion:
		return Result{Err: fmt.Errorf("%w: buckets keep their names before format version %d", kv.ErrInvalid, codec.SwitchVersion)}, nil
	case pending.admits(q) != nil:
		return Result{Err: pending.admits(q)}, nil
	case s.Map.Splitting() != nil:
		return Result{Err: fmt.Errorf("%w: shard %d is splitting", kv.ErrBusy, s.Map.Splitting().Shard)}, nil
	}
	names, err := readSwitchNames(b, q)
	if err != nil {
		return Result{}, err
	}
	if refusal := names.check(q); refusal != nil {
		return Result{Err: refusal}, nil
	}
	if q.Step == BeginHold {
		return Result{}, s.beginHold(b, q.To, names.target)
	}
	plan := Switch{Shards: len(s.Map.Groups), Renames: names.renames(q)}
	return Result{}, errors.Join(noteKept(b, names.target, q.Kept), b.Set(metaKey(tagSwitch, ""), plan.append(nil), nil))
}

// AppendEndSwitch appends the command that changes the names, once all shards have the fences of a switch. It does
// nothing unless that switch is still pending.
//
//	end-switch  the new handle of its source u64
func AppendEndSwitch(dst []byte, w Switch) []byte {
	return binary.BigEndian.AppendUint64(codec.AppendHeader(dst, codec.KindEndSwitch), w.Source().Handle)
}

func (s *State) endSwitch(b *pebble.Batch, body *codec.Decoder) (Result, error) {
	handle := body.U64()
	if err := body.Finish(); err != nil {
		return Result{Err: logentry.Invalid(err)}, nil
	}
	pending, err := PendingSwitch(b)
	if err != nil || pending.Renames == nil || pending.Source().Handle != handle {
		return Result{}, err
	}
	if pending.Held() != 0 {
		return Result{}, b.Delete(metaKey(tagSwitch, ""), nil)
	}
	return Result{}, s.changeNames(b, pending)
}

// changeNames carries out a switch in the catalogue's rows.
func (s *State) changeNames(b *pebble.Batch, w Switch) error {
	if err := errors.Join(s.noteSwitch(b, w), passOnQuota(b, w.Source())); err != nil {
		return err
	}
	err := b.Delete(metaKey(tagSwitch, ""), nil)
	for _, r := range w.Renames { // first, because another bucket may take the name
		err = errors.Join(err, b.Delete(metaKey(tagBucket, r.From), nil), b.Set(bindingKey(r.ID()), r.append(nil), nil))
	}
	for _, r := range w.Renames {
		if r.To == "" {
			err = errors.Join(err, s.discardBucket(b, r.ID(), r.From))
			continue
		}
		row := binary.BigEndian.AppendUint64(nil, r.ID())
		err = errors.Join(err, s.nameBucket(b, r.ID(), r.To), b.Set(metaKey(tagBucket, r.To), row, nil))
	}
	s.LastBucket++ // raises the revision
	if err != nil || s.Users.Len() == 0 {
		return err
	}
	// Nodes cache the names of plain handles to check rights. A new version of the users makes them look again.
	return s.setUsers(b, &Users{byName: s.Users.byName, bytes: s.Users.bytes})
}

// noteSwitch adds an undo record for each name that a switch affects.
func (s *State) noteSwitch(from pebble.Reader, w Switch) (err error) {
	for _, r := range w.Renames {
		err = errors.Join(err, s.noteBucket(from, r.From, r.ID()))
		taken := slices.ContainsFunc(w.Renames, func(other Rename) bool { return other.From == r.To })
		if r.To != "" && !taken {
			err = errors.Join(err, s.noteBucket(from, r.To, 0))
		}
	}
	return err
}

// passOnQuota gives a bucket the quota of the one that it replaces. A bucket that takes a free name keeps its own.
func passOnQuota(b *pebble.Batch, source Rename) error {
	if source.Predecessor == 0 {
		return nil
	}
	switch quota, err := pebblerow.Get(b, quotaKey(source.Predecessor)); {
	case err != nil:
		return err
	case quota == nil:
		return b.Delete(quotaKey(source.ID()), nil)
	default:
		return b.Set(quotaKey(source.ID()), quota, nil)
	}
}
