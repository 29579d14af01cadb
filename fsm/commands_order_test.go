package fsm

import (
	"testing"

	"github.com/manykv/manykv/fsm/catalogue"
	"github.com/manykv/manykv/internal/codec"
)

func TestShardsKeepTheLatestOrder(t *testing.T) {
	d := manyKeys(t, openMem(t), 1)
	run1(t, d, order(1, 4, false))
	if got, want := d.Order(1), (catalogue.Order{Bucket: 1, Since: 5, Ordered: true}); got != want {
		t.Errorf("after an earlier decision: %+v, want %+v", got, want)
	}
	run1(t, d, codec.AppendDrop(nil, 1))
	run1(t, d, order(1, 6, true))
	if got := d.Order(1); got != (catalogue.Order{}) {
		t.Errorf("a dropped bucket has %+v", got)
	}
}
