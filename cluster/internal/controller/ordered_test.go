package controller

import (
	"slices"
	"testing"

	"github.com/manykv/manykv/fsm/catalogue"
	"github.com/manykv/manykv/sharding"
)

func FuzzOrderMessages(f *testing.F) {
	const request = "\x01\x00\x00\x00\x02\x01" + "\x00\x00\x00\x00\x00\x00\x00\x03" + "\x00\x00\x00\x00\x00\x00\x00\x04\x01"
	const answer = "\x01\x01\x00\x00\x00\x05"
	if got := appendOrderRequest(2, []catalogue.Order{{Bucket: 3, Since: 4, Ordered: true}}); string(got) != request {
		f.Errorf("the request is %x, want %x", got, request)
	}
	if got := AppendIndexed([]sharding.Shard{5}); string(got) != answer {
		f.Errorf("the answer is %x, want %x", got, answer)
	}
	for _, seed := range []string{request, request[:10], answer, "\x01\xff\xff\xff\xff\x0f"} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		if s, orders, err := DecodeOrderRequest(b); err == nil {
			if s2, again, err := DecodeOrderRequest(appendOrderRequest(s, orders)); err != nil || s2 != s || !slices.Equal(again, orders) {
				t.Errorf("%+v reads again as %+v, %v", orders, again, err)
			}
		}
		if shards, err := decodeIndexed(b, nil); err == nil {
			if again, err := decodeIndexed(AppendIndexed(shards), nil); err != nil || !slices.Equal(again, shards) {
				t.Errorf("%v reads again as %v, %v", shards, again, err)
			}
		}
	})
}
