package catalogue

import (
	"encoding/binary"
	"fmt"

	"github.com/cockroachdb/pebble/v2"

	"github.com/manykv/manykv/fsm/internal/layout"
	"github.com/manykv/manykv/fsm/internal/pebblerow"
	"github.com/manykv/manykv/internal/bucketid"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/sharding"
)

// Binding describes how a bucket came by its name. Only buckets that a switch has renamed have a row for it.
type Binding struct {
	// Handle has the bucket's ID and its current generation (package bucketid).
	Handle uint64
	// Origin is the first handle that the name has had since it was last free. It tells a client
	// whether its bucket was replaced, or was deleted and created again.
	Origin uint64
	// Predecessor is the ID of the bucket that this one has replaced, or 0.
	Predecessor uint64
	// KeptFrom is the name under which the bucket's last switch has replaced it, if it has.
	KeptFrom string
	// LostName is the name under which the bucket was first replaced. It stays until the bucket returns to that name.
	LostName string
}

// ID returns the ID of the bucket.
func (b Binding) ID() uint64 { return bucketid.Of(b.Handle) }

// Fence returns the rule by which shards accept the bucket's handles. Plain handles of a replaced
// bucket are refused, because their owners may still take it for the bucket with the lost name.
func (b Binding) Fence() Fence {
	return Fence{Handle: b.Handle, AllowPlain: b.LostName == "", Replaced: b.KeptFrom != ""}
}

// append encodes a binding: handle u64 · origin u64 · predecessor u64 · kept from string · lost name string.
func (b Binding) append(dst []byte) []byte {
	dst = binary.BigEndian.AppendUint64(dst, b.Handle)
	dst = binary.BigEndian.AppendUint64(dst, b.Origin)
	dst = binary.BigEndian.AppendUint64(dst, b.Predecessor)
	return codec.AppendString(codec.AppendString(dst, b.KeptFrom), b.LostName)
}

func decodeBinding(d *codec.Decoder) Binding {
	return Binding{Handle: d.U64(), Origin: d.U64(), Predecessor: d.U64(), KeptFrom: d.String(), LostName: d.String()}
}

func bindingKey(id uint64) []byte { return layout.NumberedKey(sharding.Meta, tagBinding, id) }

func readBinding(from pebble.Reader, id uint64) (Binding, error) {
	row, err := pebblerow.Get(from, bindingKey(id))
	if err != nil || row == nil {
		first := bucketid.Handle(id, bucketid.FirstGeneration)
		return Binding{Handle: first, Origin: first}, err
	}
	d := codec.NewDecoder(row)
	b := decodeBinding(d)
	if err := d.Finish(); err != nil {
		return Binding{}, fmt.Errorf("fsm: the binding of bucket %d: %w", id, err)
	}
	return b, nil
}

// BindingOf returns the binding of the bucket with a name, or the zero value if there is none.
func BindingOf(from pebble.Reader, name string) (Binding, error) {
	id, exists, err := BucketID(from, name)
	if err != nil || !exists {
		return Binding{}, err
	}
	return readBinding(from, id)
}

// A kept bucket can be emptied or refilled like any other. So its row of tagKept has wire.BucketRequest.Kept, a u64, by
// which a later replacement tells whether it is an undo.

func keptKey(id uint64) []byte { return layout.NumberedKey(sharding.Meta, tagKept, id) }

// noteKept replaces that row for the target of a switch, if there is one.
func noteKept(b *pebble.Batch, target Binding, kept uint64) error {
	switch {
	case target.Handle == 0:
		return nil
	case kept == 0:
		return b.Delete(keptKey(target.ID()), nil)
	default:
		return b.Set(keptKey(target.ID()), binary.BigEndian.AppendUint64(nil, kept), nil)
	}
}

// Kept returns the value of that row for the bucket called source, if it was kept from name. Otherwise it returns 0.
func Kept(from pebble.Reader, name, source string) (uint64, error) {
	b, err := BindingOf(from, source)
	if err != nil || b.KeptFrom != name {
		return 0, err
	}
	return readNumber(from, keptKey(b.ID()))
}

// readNumber reads a row with a u64. It returns 0 if the row is missing.
func readNumber(from pebble.Reader, key []byte) (uint64, error) {
	row, err := pebblerow.Get(from, key)
	if err != nil || row == nil {
		return 0, err
	}

	d := codec.NewDecoder(row)
	number := d.U64()
	if err := d.Finish(); err != nil {
		return 0, fmt.Errorf("fsm: row %x of the catalogue: %w", key, err)
	}
	return number, nil
}

// Fence tells a data shard which handles of a bucket to accept.
type Fence = layout.Fence

// DecodeFence reads what Fence.Append has encoded.
func DecodeFence(d *codec.Decoder) Fence { return layout.DecodeFence(d) }
