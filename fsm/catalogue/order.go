package catalogue

import (
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2"

	"github.com/manykv/manykv/fsm/internal/layout"
	"github.com/manykv/manykv/fsm/internal/pebblerow"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// Order is a decision on whether a bucket is ordered. Data shards store it too.
type Order = layout.Order

// DecodeOrder reads what Order.Append has encoded.
func DecodeOrder(d *codec.Decoder) Order { return layout.DecodeOrder(d) }

// DecodeOrderRow decodes a row with an Order.
func DecodeOrderRow(name, row []byte) (Order, error) { return layout.DecodeOrderRow(name, row) }

// OrderBytes is the size of an encoded Order.
const OrderBytes = 8 + 8 + 1

func orderKey(bucket uint64) []byte { return layout.NumberedKey(sharding.Meta, tagOrder, bucket) }

func putOrder(b *pebble.Batch, o Order) error { return b.Set(orderKey(o.Bucket), o.Append(nil), nil) }

// Orders returns the decisions on the existing buckets, sorted by id.
func Orders(from pebble.Reader) ([]Order, error) {
	return layout.Load(pebblerow.Scan(from), sharding.Meta, "ordered buckets", metaKey(tagOrder, ""), DecodeOrderRow)
}

// BucketOrder returns the decision on a bucket, or the zero value.
func BucketOrder(from pebble.Reader, bucket uint64) (Order, error) {
	b, err := pebblerow.Get(from, orderKey(bucket))
	if err != nil || b == nil {
		return Order{}, err
	}
	return DecodeOrderRow(nil, b)
}

// AppendOrderBucket appends the command that decides whether a bucket is ordered. The Result has the bucket's
// id. The command returns kv.ErrNoSuchStore if the name does not exist.
//
//	order-bucket  name string · ordered u8
func AppendOrderBucket(dst []byte, name string, ordered bool) []byte {
	return codec.AppendBool(codec.AppendString(codec.AppendHeader(dst, codec.KindOrderBucket), name), ordered)
}

func (s *State) orderBucket(b *pebble.Batch, body *codec.Decoder) (Result, error) {
	name, ordered := body.String(), body.Bool()
	if err := checkName(body, name); err != nil {
		return Result{Err: err}, nil
	}
	id, ok, err := BucketID(b, name)
	if err != nil {
		return Result{}, err
	}
	if !ok {
		return Result{Err: fmt.Errorf("%w: %q", kv.ErrNoSuchStore, name)}, nil
	}
	if err := s.noteBucket(b, name, id); err != nil {
		return Result{}, err
	}
	return Result{Value: id}, putOrder(b, Order{Bucket: id, Since: s.index, Ordered: ordered})
}

// renewOrders dates all decisions to an index of the log. After a recovery, shards may have later decisions
// than the catalogue, and would ignore its own.
func renewOrders(b *pebble.Batch, since uint64) error {
	all, err := Orders(b)
	for _, o := range all {
		o.Since = max(o.Since, since)
		err = errors.Join(err, putOrder(b, o))
	}
	return err
}
