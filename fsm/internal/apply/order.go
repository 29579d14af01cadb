package apply

import (
	"cmp"
	"slices"

	"github.com/manykv/manykv/fsm/internal/layout"
	"github.com/manykv/manykv/fsm/internal/logentry"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/sharding"
)

// Whether a bucket is ordered is replicated state: the catalogue decides it, and each data shard gets a copy
// through its own log. The index that follows from it is not (fsm/index.go).

func orderKey(shard sharding.Shard, bucket uint64) []byte {
	return layout.NumberedKey(shard, layout.TagOrder, bucket)
}

func putOrder(b *Batch, shard sharding.Shard, o layout.Order) error {
	return b.set(orderKey(shard, o.Bucket), o.Append(nil))
}

// Orders is sorted by bucket. Once published, it is replaced and never edited.
type Orders []layout.Order

func (all Orders) find(bucket uint64) (at int, found bool) {
	return slices.BinarySearchFunc(all, bucket, func(o layout.Order, bucket uint64) int { return cmp.Compare(o.Bucket, bucket) })
}

// Of returns the decision on a bucket, or the zero value.
func (all Orders) Of(bucket uint64) layout.Order {
	if at, found := all.find(bucket); found {
		return all[at]
	}
	return layout.Order{}
}

// AppendChanged appends the buckets whose decision differs from the one in before, or is in only one of the two.
func (all Orders) AppendChanged(dst []uint64, before Orders) []uint64 {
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

// AppendOrder appends an order command; see fsm.AppendOrder.
//
//	order  see layout.Order.Append
func AppendOrder(dst []byte, o layout.Order) []byte {
	return o.Append(codec.AppendHeader(dst, codec.KindOrder))
}

// Orders returns the published decisions. The pointer changes whenever they do.
func (st *State) Orders() *Orders { return st.orders.Load() }

func (st *State) order(b *Batch, e *Entry) (Result, error) {
	body := e.body()
	o := layout.DecodeOrder(body)
	if err := body.Finish(); err != nil {
		return Result{Err: logentry.Invalid(err)}, nil
	}
	if st.Exists(o.Bucket) != nil || st.nextOrders.Of(o.Bucket).Since >= o.Since {
		return Result{}, nil //nolint:nilerr // the bucket was deleted meanwhile
	}
	all := st.editOrders()
	if at, found := all.find(o.Bucket); found {
		(*all)[at] = o
	} else {
		*all = slices.Insert(*all, at, o)
	}
	return Result{}, putOrder(b, st.shard, o)
}

// forgetOrder removes the decision on a dropped bucket.
func (st *State) forgetOrder(b *Batch, bucket uint64) error {
	at, found := st.nextOrders.find(bucket)
	if !found {
		return nil
	}
	all := st.editOrders()
	*all = slices.Delete(*all, at, at+1)
	return b.delete(orderKey(st.shard, bucket))
}

// editOrders returns nextOrders for editing. It copies the published decisions once for each batch.
func (st *State) editOrders() *Orders {
	if st.nextOrders == st.orders.Load() {
		st.nextOrders = new(slices.Clone(*st.nextOrders))
	}
	return st.nextOrders
}
