package wire

import (
	"encoding/binary"

	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/kv"
)

// BucketOp is the operation of a bucket request.
type BucketOp uint8

// The bucket operations. The numbers are part of the protocol.
const (
	BucketOpen   BucketOp = 1 // return the ID of a bucket
	BucketCreate BucketOp = 2
	BucketList   BucketOp = 3
	BucketDelete BucketOp = 4 // delete the bucket with this name and ID, unless it is deleted already
	ClientNew    BucketOp = 5 // return a new client ID
	BucketFind   BucketOp = 6 // like open, but answered by any replica of the meta group
	BucketMake   BucketOp = 7 // create with options

	BucketMakeOrdered BucketOp = 8  // like make, for an ordered bucket
	BucketOrder       BucketOp = 9  // make a bucket ordered, or not
	BucketInfo        BucketOp = 10 // describe a bucket: see InfoID

	BucketSizes BucketOp = 11 // return the size and quota of a bucket or, without a name, of all buckets
	BucketQuota BucketOp = 12 // set the quota of a bucket

	BucketReplace BucketOp = 13 // give the name to the source, unless it has taken it already
	BucketRename  BucketOp = 14 // like replace, for a name that must be free

	BucketCheckReplace BucketOp = 15 // check a replacement whose source does not exist yet

	BucketMakeSlots BucketOp = 16 // like make, with any options
	BucketDefaults  BucketOp = 17 // return the flags of the options that a new bucket gets because of its name

	// These replace a bucket with a copy of itself, while programs write to it.
	BucketWarm        BucketOp = 18 // cache the source, as a replacement does first
	BucketHold        BucketOp = 19 // check a replacement, and give its target the next handle, which nobody can look up for a moment
	BucketReplaceHeld BucketOp = 20 // like replace, if the target is still held
)

// Creates reports whether the operation creates a bucket.
func (op BucketOp) Creates() bool {
	return op == BucketCreate || op == BucketMake || op == BucketMakeOrdered || op == BucketMakeSlots
}

// Switches reports whether the operation gives a bucket another name, or another handle.
func (op BucketOp) Switches() bool {
	return op == BucketReplace || op == BucketRename || op == BucketHold || op == BucketReplaceHeld
}

func (op BucketOp) hasSource() bool {
	return op.Switches() || op == BucketCheckReplace || op == BucketWarm
}

// Flags in the ID of a request.
const (
	// KnowsOneSlot, in open and find, means that the caller hashes the keys of a bucket with one slot correctly.
	// Only nodes of 1.6.0 read it, and refuse other callers such a bucket.
	KnowsOneSlot = 4
	// WithHashTags, in make, creates a bucket with hash tags.
	WithHashTags = 1
	// WithOrder, in order, makes the bucket ordered.
	WithOrder = 2
	// WithOneSlot and WithSpread, in make-slots, stand for the options of those names.
	WithOneSlot = 4
	WithSpread  = 8
)

// OptionFlags returns the flags for a bucket's options.
func OptionFlags(o kv.BucketOptions) uint64 {
	return uint64(flagIf(o.HashTags, WithHashTags) | flagIf(o.Ordered, WithOrder) | flagIf(o.OneSlot, WithOneSlot) | flagIf(o.Spread, WithSpread))
}

// OptionsOf decodes what OptionFlags has encoded.
func OptionsOf(flags uint64) kv.BucketOptions {
	return kv.BucketOptions{
		HashTags: flags&WithHashTags != 0, Ordered: flags&WithOrder != 0, OneSlot: flags&WithOneSlot != 0, Spread: flags&WithSpread != 0,
	}
}

// InfoID returns the ID of the answer to info: shards that are indexing u32 · flags of the options u32.
func InfoID(info kv.BucketInfo) uint64 {
	return uint64(info.Indexing)<<32 | OptionFlags(info.BucketOptions)
}

// InfoOf decodes what InfoID has encoded.
func InfoOf(id uint64) kv.BucketInfo {
	return kv.BucketInfo{BucketOptions: OptionsOf(id), Indexing: int(id >> 32)}
}

// A BucketRequest goes to the leader of the meta group:
//
//	version u8 · op u8 · name string · id u64 · switch, to replace or rename · token u64, unless it is 0 ·
//	extension 101: kept varint, unless it is 0
//	switch  source string · keep as string · flags u8 · target u64, if it is conditional
type BucketRequest struct {
	Op   BucketOp
	Name string // empty for list and for a new client
	ID   uint64 // delete and switches: the bucket's handle, as its name may have been reused; quota: its bytes; other operations: the flags above
	// Token identifies a request that creates a bucket or sets an option, so that its copies are
	// applied once; 0: none.
	Token uint64

	Source            string // switches: the present name of the bucket that takes Name
	kv.ReplaceOptions        // without MinPairs, which package reload checks before it sends the request
	// Kept is one more than the number of pairs in the contents that KeepAs will name, or 0 if that is unknown.
	Kept uint64

	// Conditional makes a switch fail with kv.ErrConflict unless Name has the handle Target, or is free if that is 0.
	Conditional bool
	Target      uint64
}

// CreateRequest returns the request that creates a bucket. It uses the oldest operation that can carry the options.
func CreateRequest(name string, o kv.BucketOptions) BucketRequest {
	r := BucketRequest{Op: BucketMakeSlots, Name: name, ID: OptionFlags(o)}
	switch r.ID {
	case 0:
		r.Op = BucketCreate
	case WithHashTags:
		r.Op = BucketMake
	case WithOrder, WithOrder | WithHashTags:
		r.Op = BucketMakeOrdered
	}
	return r
}

// Options returns the options with which a request creates a bucket.
func (r BucketRequest) Options() kv.BucketOptions {
	switch r.Op {
	case BucketMakeSlots:
		return OptionsOf(r.ID)
	case BucketMake, BucketMakeOrdered:
		return kv.BucketOptions{HashTags: r.ID&WithHashTags != 0, Ordered: r.Op == BucketMakeOrdered}
	default:
		return kv.BucketOptions{}
	}
}

// keptExtension is the tag of BucketRequest.Kept.
const keptExtension = 101

// The flags of a switch.
const (
	switchAllowsEmpty   = 1
	switchIsConditional = 2
)

// DecodeBucketRequest reads a bucket request.
func DecodeBucketRequest(b []byte) (BucketRequest, error) {
	d := NewDecoder(b)
	r := BucketRequest{Op: BucketOp(d.U8()), Name: d.String(), ID: d.U64()}
	if r.Op.hasSource() {
		r.Source = d.String()
		r.KeepAs = d.String()
		flags := d.U8()
		if flags > switchAllowsEmpty|switchIsConditional {
			d.Fail("flags %d of a switch", flags)
		}
		r.AllowEmpty, r.Conditional = flags&switchAllowsEmpty != 0, flags&switchIsConditional != 0
		if r.Conditional {
			r.Target = d.U64()
		}
	}
	if d.Left() > 0 {
		r.Token = d.U64()
		if r.Token == 0 && d.Left() == 0 {
			d.Fail("token 0, want none")
		}
	}
	if r.Op < BucketOpen || r.Op > BucketReplaceHeld {
		d.Fail("bucket operation %d", r.Op)
	}
	err := finishWithExtension(d, keptExtension, func(value *codec.Decoder) { r.Kept = value.Uvarint() })
	return r, err
}

// Append appends the request's encoding.
func (r BucketRequest) Append(dst []byte) []byte {
	dst = binary.BigEndian.AppendUint64(codec.AppendString(append(dst, Version, byte(r.Op)), r.Name), r.ID)
	if r.Op.hasSource() {
		dst = codec.AppendString(codec.AppendString(dst, r.Source), r.KeepAs)
		dst = append(dst, flagIf(r.AllowEmpty, switchAllowsEmpty)|flagIf(r.Conditional, switchIsConditional))
		if r.Conditional {
			dst = binary.BigEndian.AppendUint64(dst, r.Target)
		}
	}
	if r.Token != 0 || r.Kept != 0 {
		dst = binary.BigEndian.AppendUint64(dst, r.Token)
	}
	if r.Kept != 0 {
		dst = codec.AppendBytes(append(dst, keptExtension), binary.AppendUvarint(nil, r.Kept))
	}
	return dst
}

// A BucketAnswer is
//
//	version u8 · status u8 · leader string · code u8 · detail string · id u64 · names · sizes or origin, if it has one of them
//	origin  0 varint · origin u64
//	sizes   count varint · count × (name string · keys u64 · bytes u64 · estimated u8 · quota u64)
type BucketAnswer struct {
	Verdict
	ID     uint64          // open: the bucket's handle; new client: the client's ID; check replace: the source's Kept, if it was kept from the name
	Origin uint64          // open, if the handle has a generation: the first handle since the name was last free
	Names  []string        // list: the bucket names, sorted
	Sizes  []kv.BucketSize // sizes: sorted by name
}

// minSizeBytes is the size of an encoded kv.BucketSize without a name.
const minSizeBytes = 1 + 8 + 8 + 1 + 8

// DecodeBucketAnswer reads a bucket answer.
func DecodeBucketAnswer(b []byte) (BucketAnswer, error) {
	d := NewDecoder(b)
	a := BucketAnswer{Verdict: decodeMetaVerdict(d), ID: d.U64(), Names: d.Keys()}
	if d.Left() > 0 {
		a.Sizes = make([]kv.BucketSize, d.Count(minSizeBytes))
		if len(a.Sizes) == 0 {
			a.Sizes, a.Origin = nil, d.U64()
		}
		if a.Sizes == nil && a.Origin == 0 && d.Left() == 0 {
			d.Fail("neither sizes nor an origin, want the end of the answer")
		}
	}
	for i := range a.Sizes {
		a.Sizes[i] = kv.BucketSize{Name: d.String(), Keys: int64(d.U64()), Bytes: int64(d.U64()), Estimated: d.Bool(), Quota: int64(d.U64())}
	}
	return a, finishWithExtensions(d)
}

// Append appends the answer's encoding.
func (a BucketAnswer) Append(dst []byte) []byte {
	dst = a.appendVerdict(append(dst, Version))
	dst = codec.AppendKeys(binary.BigEndian.AppendUint64(dst, a.ID), a.Names)
	if a.Origin != 0 {
		return binary.BigEndian.AppendUint64(append(dst, 0), a.Origin)
	}
	if len(a.Sizes) > 0 {
		dst = binary.AppendUvarint(dst, uint64(len(a.Sizes)))
	}
	for _, s := range a.Sizes {
		dst = codec.AppendString(dst, s.Name)
		dst = binary.BigEndian.AppendUint64(dst, uint64(s.Keys))
		dst = binary.BigEndian.AppendUint64(dst, uint64(s.Bytes))
		dst = codec.AppendBool(dst, s.Estimated)
		dst = binary.BigEndian.AppendUint64(dst, uint64(s.Quota))
	}
	return dst
}
