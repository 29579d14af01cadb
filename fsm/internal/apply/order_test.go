package apply

import (
	"slices"
	"testing"
)

func TestChangedOrdersAreFound(t *testing.T) {
	before := Orders{{Bucket: 1, Since: 1, Ordered: true}, {Bucket: 2, Since: 1, Ordered: true}, {Bucket: 4, Since: 1, Ordered: true}, {Bucket: 6, Since: 1, Ordered: true}}
	now := Orders{{Bucket: 2, Since: 1, Ordered: true}, {Bucket: 3, Since: 2, Ordered: true}, {Bucket: 4, Since: 2, Ordered: false}, {Bucket: 7, Since: 2, Ordered: true}}
	if got, want := now.AppendChanged(nil, before), []uint64{1, 3, 4, 6, 7}; !slices.Equal(got, want) {
		t.Errorf("got the buckets %v, want %v", got, want)
	}
}
