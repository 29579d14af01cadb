package fsm

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// Whether a bucket is ordered is replicated state: the catalogue decides it, and each data shard gets a copy
// through its own log. The index that follows from it is not (index.go).

// Order is a decision on whether a bucket is ordered. Buckets without one are not.
type Order struct {
	Bucket uint64
	// Since is the index of the decision in the log of the meta group. Shards keep the latest decision,
	// so a delayed command of a former leader does no harm.
	Since   uint64
	Ordered bool
}

// OrderBytes is the size of an encoded Order.
const OrderBytes = 8 + 8 + 1

// Append encodes an order: bucket u64 · since u64 · ordered u8.
func (o Order) Append(dst []byte) []byte {
	return kv.AppendBool(binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(dst, o.Bucket), o.Since), o.Ordered)
}

// DecodeOrder reads what Append has encoded.
func DecodeOrder(d *kv.Decoder) Order {
	return Order{Bucket: d.U64(), Since: d.U64(), Ordered: d.Bool()}
}

func orderKey(shard sharding.Shard, bucket uint64) []byte {
	if shard == sharding.Meta {
		return numberedKey(shard, tagBucketOrder, bucket)
	}
	return numberedKey(shard, tagOrder, bucket)
}

func (o Order) put(b *rowBatch, shard sharding.Shard) error {
	return b.Set(orderKey(shard, o.Bucket), o.Append(nil), nil)
}

// orders is sorted by bucket. Once published, it is replaced and never edited.
type orders []Order

func loadOrders(from pebble.Reader, shard sharding.Shard) (orders, error) {
	return loadRows(from, shard, "ordered buckets", orderKey(shard, 0)[:rowBytes], decodeOrderRow)
}

func decodeOrderRow(_, row []byte) (Order, error) {
	d := kv.NewDecoder(row)
	return DecodeOrder(d), d.Finish()
}

func (all orders) find(bucket uint64) (at int, found bool) {
	return slices.BinarySearchFunc(all, bucket, func(o Order, bucket uint64) int { return cmp.Compare(o.Bucket, bucket) })
}

// of returns the decision on a bucket, or the zero value.
func (all orders) of(bucket uint64) Order {
	if at, found := all.find(bucket); found {
		return all[at]
	}
	return Order{}
}

// appendChanged appends the buckets whose decision differs from the one in before, or is in only one of the two.
func (all orders) appendChanged(dst []uint64, before orders) []uint64 {
	for len(all) > 0 || len(before) > 0 {
		switch {
		case len(before) == 0 || len(all) > 0 && all[0].Bucket < before[0].Bucket:
			dst, all = append(dst, all[0].Bucket), all[1:]
		case len(all) == 0 || before[0].Bucket < all[0].Bucket:
			dst, before = append(dst, before[0].Bucket), before[1:]
		default:
			if all[0] != before[0] {
				dst = append(dst, all[0].Bucket)
			}
			all, before = all[1:], before[1:]
		}
	}
	return dst
}

// Orders returns the decisions on the existing buckets, sorted by id.
func (c *Catalogue) Orders() ([]Order, error) {
	if err := c.store.acquire(); err != nil {
		return nil, err
	}
	defer c.store.release()
	return loadOrders(c.store.db, c.shard)
}

// Order returns the decision on a bucket, or the zero value.
func (c *Catalogue) Order(bucket uint64) (Order, error) {
	if err := c.store.acquire(); err != nil {
		return Order{}, err
	}
	defer c.store.release()
	b, err := row(c.store.db, orderKey(c.shard, bucket))
	if err != nil || b == nil {
		return Order{}, err
	}
	return decodeOrderRow(nil, b)
}

// AppendOrderBucket appends the command that decides whether a bucket is ordered. The Result has the bucket's
// id. The command returns kv.ErrNoSuchStore if the name does not exist.
//
//	order-bucket  name string · ordered u8
func AppendOrderBucket(dst []byte, name string, ordered bool) []byte {
	return kv.AppendBool(kv.AppendString(kv.AppendHeader(dst, kv.KindOrderBucket), name), ordered)
}

func (c *Catalogue) orderBucket(b *rowBatch, body *kv.Decoder) (Result, error) {
	name, ordered := body.String(), body.Bool()
	if err := checkName(body, name); err != nil {
		return Result{Err: err}, nil
	}
	id, ok, err := bucketID(b, name)
	if err != nil {
		return Result{}, err
	}
	if !ok {
		return Result{Err: fmt.Errorf("%w: %q", kv.ErrNoSuchStore, name)}, nil
	}
	return Result{Value: id}, Order{Bucket: id, Since: c.rec.Index, Ordered: ordered}.put(b, c.shard)
}

// renewOrders dates all decisions to an index of the log. After a recovery, shards may have later decisions
// than the catalogue, and would ignore its own.
func (c *Catalogue) renewOrders(b *rowBatch, since uint64) error {
	all, err := loadOrders(b, c.shard)
	for _, o := range all {
		o.Since = max(o.Since, since)
		err = errors.Join(err, o.put(b, c.shard))
	}
	return err
}

// AppendOrder appends the command that passes a decision to a data shard. It changes nothing if the shard
// has that decision or a later one, or has dropped the bucket.
//
//	order  see Order.Append
func AppendOrder(dst []byte, o Order) []byte { return o.Append(kv.AppendHeader(dst, kv.KindOrder)) }

// Order returns the shard's copy of the decision on a bucket, or the zero value.
func (d *Data) Order(bucket uint64) Order { return d.orders.Load().of(bucket) }

func (d *Data) order(b *rowBatch, e *Entry) (Result, error) {
	body := e.body()
	o := DecodeOrder(body)
	if err := body.Finish(); err != nil {
		return Result{Err: invalid(err)}, nil
	}
	if d.exists(o.Bucket) != nil || d.nextOrders.of(o.Bucket).Since >= o.Since {
		return Result{}, nil //nolint:nilerr // the bucket was deleted meanwhile
	}
	all := d.editOrders()
	if at, found := all.find(o.Bucket); found {
		(*all)[at] = o
	} else {
		*all = slices.Insert(*all, at, o)
	}
	return Result{}, o.put(b, d.shard)
}

// forgetOrder removes the decision on a dropped bucket.
func (d *Data) forgetOrder(b *rowBatch, bucket uint64) error {
	at, found := d.nextOrders.find(bucket)
	if !found {
		return nil
	}
	all := d.editOrders()
	*all = slices.Delete(*all, at, at+1)
	return b.Delete(orderKey(d.shard, bucket), nil)
}

// editOrders returns nextOrders for editing. It copies the published decisions once for each batch.
func (d *Data) editOrders() *orders {
	if d.nextOrders == d.orders.Load() {
		d.nextOrders = new(slices.Clone(*d.nextOrders))
	}
	return d.nextOrders
}

// publishOrders shows the decisions of the committed batches to readers and to BuildIndexes.
func (d *Data) publishOrders() {
	if d.orders.Load() != d.nextOrders {
		d.orders.Store(d.nextOrders)
		d.reviewIndexes()
	}
}
