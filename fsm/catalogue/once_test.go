package catalogue_test

import (
	"bytes"
	"errors"
	"testing"

	"github.com/manykv/manykv/fsm/catalogue"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
)

func TestCopiesGetTheFirstResult(t *testing.T) {
	testkit.SkipIfShort(t)
	c, index := catalogueOf(t, openMem(t)), uint64(1)
	expect := func(what string, command []byte, value uint64, want error) {
		t.Helper()
		if r := run(c, index, command)[0]; r.Value != value || !errors.Is(r.Err, want) {
			t.Errorf("%s: got %+v, want %d, %v", what, r, value, want)
		}
		index++
	}
	create := func(token uint64) []byte {
		return catalogue.AppendOnce(nil, token, catalogue.AppendCreateBucket(nil, "a"))
	}
	if got, want := create(1), unhex(t, "022c 0000000000000001 0211 0161"); !bytes.Equal(got, want) {
		t.Errorf("the command is %x, want %x", got, want)
	}
	expect("a creation", create(1), 1, nil)
	expect("another request", create(2), 0, kv.ErrExists)
	expect("a deletion", catalogue.AppendDeleteBucket(nil, "a", 1), 1, nil)
	c = catalogueOf(t, copyOf(t, c))
	expect("a copy of the creation", create(1), 1, nil)
	expect("a copy of the other request", create(2), 0, kv.ErrExists)
	expect("a nested command", catalogue.AppendOnce(nil, 3, create(3)), 0, kv.ErrInvalid)
	for size := 2; size < len(create(3)); size++ {
		expect("a truncated command", create(3)[:size], 0, kv.ErrInvalid)
	}

	others := make([][]byte, catalogue.MaxResults-1)
	for i := range others {
		others[i] = catalogue.AppendOnce(nil, uint64(i), catalogue.AppendSetQuota(nil, "b", 1))
	}
	index += uint64(len(run(c, index, others...)))
	expect("the oldest result", create(2), 0, kv.ErrExists)
	expect("an evicted result", create(1), 2, nil)
}
