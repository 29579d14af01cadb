package fsm

import (
	"cmp"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/manykv/manykv/fsm/catalogue"
	"github.com/manykv/manykv/fsm/internal/layout"
	"github.com/manykv/manykv/fsm/internal/logentry"
	"github.com/manykv/manykv/fsm/internal/pebblerow"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// Whether a bucket is ordered is replicated state: the catalogue decides it, and each data shard gets a copy
// through its own log. The index that follows from it is not (index.go).

func orderKey(shard sharding.Shard, bucket uint64) []byte {
	return layout.NumberedKey(shard, layout.TagOrder, bucket)
}

func putOrder(b *rowBatch, shard sharding.Shard, o catalogue.Order) error {
	return b.Set(orderKey(shard, o.Bucket), o.Append(nil), nil)
}

// orders is sorted by bucket. Once published, it is replaced and never edited.
type orders []catalogue.Order

func loadOrders(from pebble.Reader, shard sharding.Shard) (orders, error) {
	return pebblerow.Load(from, shard, "ordered buckets", layout.NumberedKey(shard, layout.TagOrder), catalogue.DecodeOrderRow)
}

func (all orders) find(bucket uint64) (at int, found bool) {
	return slices.BinarySearchFunc(all, bucket, func(o catalogue.Order, bucket uint64) int { return cmp.Compare(o.Bucket, bucket) })
}

// of returns the decision on a bucket, or the zero value.
func (all orders) of(bucket uint64) catalogue.Order {
	if at, found := all.find(bucket); found {
		return all[at]
	}
	return catalogue.Order{}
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

// AppendOrder appends the command that passes a decision to a data shard. It changes nothing if the shard
// has that decision or a later one, or has dropped the bucket.
//
//	order  see catalogue.Order.Append
func AppendOrder(dst []byte, o catalogue.Order) []byte {
	return o.Append(kv.AppendHeader(dst, kv.KindOrder))
}

// Order returns the shard's copy of the decision on a bucket, or the zero value.
func (d *Data) Order(bucket uint64) catalogue.Order { return d.orders.Load().of(bucket) }

func (d *Data) order(b *rowBatch, e *Entry) (Result, error) {
	body := e.body()
	o := catalogue.DecodeOrder(body)
	if err := body.Finish(); err != nil {
		return Result{Err: logentry.Invalid(err)}, nil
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
	return Result{}, putOrder(b, d.shard, o)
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
