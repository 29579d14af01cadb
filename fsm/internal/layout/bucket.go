package layout

import (
	"encoding/binary"

	"github.com/manykv/manykv/internal/codec"
)

// The catalogue decides on the orders and fences of buckets, and each data shard stores a copy.

// Order is a decision on whether a bucket is ordered. Buckets without one are not.
type Order struct {
	Bucket uint64
	// Since is the index of the decision in the log of the meta group. Shards keep the latest decision,
	// so a delayed command of a former leader does no harm.
	Since   uint64
	Ordered bool
}

// Append encodes an order: bucket u64 · since u64 · ordered u8.
func (o Order) Append(dst []byte) []byte {
	return codec.AppendBool(binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(dst, o.Bucket), o.Since), o.Ordered)
}

// DecodeOrder reads what Append has encoded.
func DecodeOrder(d *codec.Decoder) Order {
	return Order{Bucket: d.U64(), Since: d.U64(), Ordered: d.Bool()}
}

// DecodeOrderRow decodes a row with an Order. The catalogue and the data shards store it in the same format.
func DecodeOrderRow(_, row []byte) (Order, error) {
	d := codec.NewDecoder(row)
	return DecodeOrder(d), d.Finish()
}

// Fence tells a data shard which handles of a bucket to accept.
type Fence struct {
	Handle     uint64 // the only handle with a generation
	AllowPlain bool   // whether the plain handle is accepted too
	Replaced   bool   // the contents are out of service, and not worth caching
}

// Append encodes a fence: handle u64 · allow plain u8 · replaced u8.
func (f Fence) Append(dst []byte) []byte {
	dst = binary.BigEndian.AppendUint64(dst, f.Handle)
	return codec.AppendBool(codec.AppendBool(dst, f.AllowPlain), f.Replaced)
}

// DecodeFence reads what Append has encoded.
func DecodeFence(d *codec.Decoder) Fence {
	return Fence{Handle: d.U64(), AllowPlain: d.Bool(), Replaced: d.Bool()}
}
