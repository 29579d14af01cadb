package chunk

import (
	"errors"
	"math"
	"reflect"
	"testing"
)

func TestSliceKeepsLimits(t *testing.T) {
	const maxKeys, maxBytes = 4, 10
	for _, c := range []struct {
		name        string
		keysPerItem int
		bytes       []int
		want        [][]int
	}{
		{name: "nothing", keysPerItem: 1},
		{name: "keys", keysPerItem: 1, bytes: []int{1, 1, 1, 1, 1}, want: [][]int{{1, 1, 1, 1}, {1}}},
		{name: "bytes", keysPerItem: 1, bytes: []int{4, 6, 0, 1}, want: [][]int{{4, 6, 0}, {1}}},
		{name: "an item over the limit", keysPerItem: 1, bytes: []int{1, 11, 0}, want: [][]int{{1}, {11}, {0}}},
		{name: "items with several keys", keysPerItem: 3, bytes: []int{1, 2}, want: [][]int{{1}, {2}}},
	} {
		var got [][]int
		for from, to := range Slice(len(c.bytes), maxKeys, maxBytes, func(i int) (int, int) { return c.keysPerItem, c.bytes[i] }) {
			got = append(got, c.bytes[from:to])
		}
		if !reflect.DeepEqual(got, c.want) {
			t.Errorf("%s: got %v, want %v", c.name, got, c.want)
		}
	}
}

func TestStreamYieldsFullBatchesAtOnceAndErrorsLast(t *testing.T) {
	const maxKeys, maxBytes, fullBytes = 3, 10, 8
	broken := errors.New("broken")
	read := 0
	items := func(yield func(int64, error) bool) {
		for _, size := range []int64{1, 1, 1, 4, 4, 7, 5} {
			read++
			if !yield(size, nil) {
				return
			}
		}
		yield(0, broken)
	}
	size := func(n int64) int64 { return n }
	var got [][]int64
	var readAt []int
	var last error
	for batch, err := range Stream(items, maxKeys, maxBytes, fullBytes, size) {
		got = append(got, batch)
		readAt = append(readAt, read)
		last = err
	}
	if want := [][]int64{{1, 1, 1}, {4, 4}, {7}, {5}, nil}; !reflect.DeepEqual(got, want) || !errors.Is(last, broken) {
		t.Errorf("got %v and %v, want %v and %v", got, last, want, broken)
	}
	if want := []int{3, 5, 7, 7, 7}; !reflect.DeepEqual(readAt, want) {
		t.Errorf("batches were yielded after %v items, want %v", readAt, want)
	}
	for range Stream(items, math.MaxInt, math.MaxInt64, math.MaxInt64, size) {
		break // the loop would panic if the error still followed
	}
}
