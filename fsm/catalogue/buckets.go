package catalogue

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/manykv/manykv/fsm/internal/layout"
	"github.com/manykv/manykv/fsm/internal/logentry"
	"github.com/manykv/manykv/fsm/internal/pebblerow"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// BucketID returns the id of a bucket; ok is false if it does not exist.
func BucketID(from pebble.Reader, name string) (id uint64, ok bool, err error) {
	b, err := pebblerow.Get(from, metaKey(tagBucket, name))
	if err != nil || b == nil {
		return 0, false, err
	}
	if len(b) != 8 {
		return 0, false, fmt.Errorf("fsm: the row of bucket %q has %d bytes, want 8", name, len(b))
	}
	return binary.BigEndian.Uint64(b), true, nil
}

func countBuckets(from pebble.Reader) (n int, err error) {
	err = layout.Each(pebblerow.Scan(from), metaKey(tagBucket, ""), func(_, _ []byte) error {
		n++
		return nil
	})
	return n, err
}

// BucketIDs returns the ids of all buckets by name.
func BucketIDs(from pebble.Reader) (map[string]uint64, error) {
	ids := make(map[string]uint64)
	err := walkRows(from, tagBucket, func(name string, id []byte) error {
		if len(id) != 8 {
			return fmt.Errorf("the row of bucket %q has %d bytes, want 8", name, len(id))
		}
		ids[name] = binary.BigEndian.Uint64(id)
		return nil
	})
	return ids, err
}

// Dropping is a deleted bucket whose data some shards still have.
type Dropping struct {
	Bucket uint64           // its id
	Name   string           // its former name, which may belong to another bucket by now
	Shards []sharding.Shard // shards that have not dropped it yet, sorted
}

// DroppingBucket is AllDropping for one bucket. It returns the zero value if no shard has yet to drop it.
func DroppingBucket(from pebble.Reader, id uint64) (Dropping, error) {
	key := droppingKey(id)
	value, err := pebblerow.Get(from, key)
	if err != nil || value == nil {
		return Dropping{}, err
	}
	return decodeDropping(string(key[layout.NameOffset:]), value)
}

// AllDropping returns the deleted buckets that some shards have not dropped yet, sorted by id.
func AllDropping(from pebble.Reader) (all []Dropping, err error) {
	err = walkRows(from, tagDropping, func(id string, value []byte) error {
		d, err := decodeDropping(id, value)
		all = append(all, d)
		return err
	})
	if err != nil {
		return nil, err
	}
	return all, nil
}

// The row of a bucket that is being dropped is named by its id (u64) and contains
//
//	name string · count varint · count × shard u32
func droppingKey(id uint64) []byte { return layout.NumberedKey(sharding.Meta, tagDropping, id) }

func (d *Dropping) append(dst []byte) []byte {
	dst = codec.AppendString(dst, d.Name)
	dst = binary.AppendUvarint(dst, uint64(len(d.Shards)))
	for _, s := range d.Shards {
		dst = binary.BigEndian.AppendUint32(dst, uint32(s))
	}
	return dst
}

func decodeDropping(id string, row []byte) (Dropping, error) {
	if len(id) != 8 {
		return Dropping{}, fmt.Errorf("the row of a dropped bucket is named by %d bytes, want 8", len(id))
	}
	body := codec.NewDecoder(row)
	d := Dropping{Bucket: binary.BigEndian.Uint64([]byte(id)), Name: body.String()}
	d.Shards = make([]sharding.Shard, body.Count(4))
	for i := range d.Shards {
		d.Shards[i] = sharding.Shard(body.U32())
	}
	if err := body.Finish(); err != nil {
		return Dropping{}, fmt.Errorf("the row of dropped bucket %d: %w", d.Bucket, err)
	}
	return d, nil
}

// AppendCreateBucket appends the command that creates a bucket. The Result has its id; ids
// grow, apart from the bits for options, and are never reused. The command returns kv.ErrExists
// if the name is taken, and kv.ErrInvalid if it is not allowed.
//
//	create-bucket  name string
func AppendCreateBucket(dst []byte, name string) []byte {
	return codec.AppendString(codec.AppendHeader(dst, codec.KindCreateBucket), name)
}

// AppendMakeBucket is AppendCreateBucket with options.
//
//	make-bucket, make-ordered  name string · hash tags u8
func AppendMakeBucket(dst []byte, name string, o kv.BucketOptions) []byte {
	kind := codec.KindMakeBucket
	if o.Ordered {
		kind = codec.KindMakeOrdered
	}
	return codec.AppendBool(codec.AppendString(codec.AppendHeader(dst, kind), name), o.HashTags)
}

// AppendNumbered appends a command that applies another one, which creates a bucket. The bucket gets the given number
// (package numbering), or the next free one above it. If the number has a bit of sharding.SlotChoice, the
// bucket gets it, and hash tags. The leader chooses all this, so it stays outside of a command of AppendOnce,
// whose copies must be equal.
//
//	create-numbered  number u64 · command
func AppendNumbered(dst []byte, number uint64, command []byte) []byte {
	return append(binary.BigEndian.AppendUint64(codec.AppendHeader(dst, codec.KindNumbered), number), command...)
}

func (s *State) numbered(b *pebble.Batch, body *codec.Decoder) (Result, error) {
	number := body.U64()
	kind, inner, err := codec.Header(body.Rest())
	if err = errors.Join(body.Err(), err); err != nil {
		return Result{Err: logentry.Invalid(err)}, nil
	}
	creates := kind == codec.KindCreateBucket || kind == codec.KindMakeBucket || kind == codec.KindMakeOrdered || kind == codec.KindOnce
	if !creates || number >= kv.ReceiptsBucket {
		return Result{Err: fmt.Errorf("%w: command kind %d with bucket number %d", kv.ErrInvalid, kind, number)}, nil
	}
	if s.Version >= codec.OneSlotVersion {
		s.slotBits = number & sharding.SlotChoice
	}
	s.minBucket = number &^ s.slotBits
	defer func() { s.minBucket, s.slotBits = 0, 0 }()
	return s.Apply(b, s.index, kind, inner)
}

func (s *State) createBucket(b *pebble.Batch, kind codec.Kind, body *codec.Decoder) (Result, error) {
	name := body.String()
	tagged := kind != codec.KindCreateBucket && body.Bool()
	if err := checkName(body, name); err != nil {
		return Result{Err: err}, nil
	}
	if refusal, err := checkNotSwitching(b, name); refusal != nil || err != nil {
		return Result{Err: refusal}, err
	}
	id, ok, err := BucketID(b, name)
	if err != nil {
		return Result{}, err
	}
	if ok {
		return Result{Err: fmt.Errorf("%w: bucket %q has id %d", kv.ErrExists, name, id)}, nil
	}
	if err := s.noteBucket(b, name, 0); err != nil {
		return Result{}, err
	}
	s.Buckets++
	s.LastBucket = max(s.LastBucket+1, s.minBucket)
	id = s.LastBucket | s.slotBits
	if tagged || s.slotBits != 0 {
		id |= sharding.HashTags
	}
	if err := s.nameBucket(b, id, name); err != nil {
		return Result{}, err
	}
	if kind == codec.KindMakeOrdered {
		if err := putOrder(b, Order{Bucket: id, Since: s.index, Ordered: true}); err != nil {
			return Result{}, err
		}
	}
	return Result{Value: id}, b.Set(metaKey(tagBucket, name), binary.BigEndian.AppendUint64(nil, id), nil)
}

// checkName returns an error if a decoded command is cut short or has trailing bytes, or if the
// bucket name is invalid.
func checkName(body *codec.Decoder, name string) error {
	if err := body.Finish(); err != nil {
		return logentry.Invalid(err)
	}
	return kv.CheckBucketName(name)
}

// AppendDeleteBucket appends the command that deletes a bucket. The name can be reused immediately.
// The Result has the id, which AllDropping returns until every data shard of the map has dropped the
// data. The command returns kv.ErrNoSuchStore if the name does not exist or belongs to a bucket
// with another id, which means that it was reused; id 0 matches any bucket.
//
//	delete-bucket  name string · id u64
func AppendDeleteBucket(dst []byte, name string, id uint64) []byte {
	dst = codec.AppendString(codec.AppendHeader(dst, codec.KindDeleteBucket), name)
	return binary.BigEndian.AppendUint64(dst, id)
}

func (s *State) deleteBucket(b *pebble.Batch, body *codec.Decoder) (Result, error) {
	name, want := body.String(), body.U64()
	if err := checkName(body, name); err != nil {
		return Result{Err: err}, nil
	}
	if refusal, err := checkNotSwitching(b, name); refusal != nil || err != nil {
		return Result{Err: refusal}, err
	}
	id, ok, err := BucketID(b, name)
	if err != nil {
		return Result{}, err
	}
	if !ok || want != 0 && want != id {
		return Result{Err: fmt.Errorf("%w: %q with id %d", kv.ErrNoSuchStore, name, want)}, nil
	}
	if err := s.noteBucket(b, name, id); err != nil {
		return Result{}, err
	}
	return Result{Value: id}, errors.Join(b.Delete(metaKey(tagBucket, name), nil), s.discardBucket(b, id, name))
}

// discardBucket removes the options of a bucket that has lost its name, and records that the shards must drop it.
func (s *State) discardBucket(b *pebble.Batch, id uint64, name string) error {
	if err := errors.Join(b.Delete(orderKey(id), nil), b.Delete(quotaKey(id), nil), b.Delete(keptKey(id), nil)); err != nil {
		return err
	}
	s.Buckets--
	if s.Map == nil { // no client can have written to it yet
		return b.Delete(bucketNameKey(id), nil)
	}
	d := Dropping{Bucket: id, Name: name}
	for i := range s.Map.Groups {
		d.Shards = append(d.Shards, sharding.Shard(i+1))
	}
	return b.Set(droppingKey(id), d.append(nil), nil)
}

// AppendDropped appends the command that records that a shard has dropped a deleted bucket. It
// changes nothing if this was already recorded or if the bucket was not deleted. It fails with
// kv.ErrConflict while the shard is splitting, because its child may still have the data.
//
//	dropped  bucket u64 · shard u32
func AppendDropped(dst []byte, bucket uint64, shard sharding.Shard) []byte {
	dst = binary.BigEndian.AppendUint64(codec.AppendHeader(dst, codec.KindDropped), bucket)
	return binary.BigEndian.AppendUint32(dst, uint32(shard))
}

func (s *State) dropped(b *pebble.Batch, body *codec.Decoder) (Result, error) {
	bucket, shard := body.U64(), sharding.Shard(body.U32())
	if err := body.Finish(); err != nil {
		return Result{Err: logentry.Invalid(err)}, nil
	}
	if s.Map != nil {
		if g := s.Map.Splitting(); g != nil && g.Shard == shard {
			return Result{Err: fmt.Errorf("%w: shard %d is splitting", kv.ErrConflict, shard)}, nil
		}
	}
	d, err := DroppingBucket(b, bucket)
	if err != nil || d.Bucket == 0 {
		return Result{}, err
	}
	key := droppingKey(bucket)
	d.Shards = slices.DeleteFunc(d.Shards, func(other sharding.Shard) bool { return other == shard })
	if len(d.Shards) == 0 {
		return Result{}, errors.Join(b.Delete(key, nil), b.Delete(bucketNameKey(bucket), nil), b.Delete(bindingKey(bucket), nil))
	}
	return Result{}, b.Set(key, d.append(nil), nil)
}
