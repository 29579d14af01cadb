package coordinator

import (
	"bytes"
	"reflect"
	"testing"

	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
)

// The requests that a coordinator builds by hand equal those of Append.
func TestRequestsSentAreGolden(t *testing.T) {
	f := newFake(clusterSize{nodes: 1, shards: 1, replicas: 1})
	c := f.node("n1", kv.Limits{})
	if _, err := c.GetMany(t.Context(), testBucket, []string{"a", ""}); err != nil {
		t.Fatal(err)
	}
	if _, _, err := c.List(t.Context(), testBucket, 258); err != nil {
		t.Fatal(err)
	}
	s := c.NewSession()
	testkit.Must(t, s.SetMany(t.Context(), testBucket, pairsOf([]string{"a"}, "v")))
	testkit.Must(t, s.DeleteMany(t.Context(), testBucket, []string{"a"}))
	_, err := s.Increment(t.Context(), testBucket, "a", -1)
	testkit.Must(t, err)
	_, err = s.CompareAndSwap(t.Context(), testBucket, 3, kv.Pair{Key: "a", Value: []byte("v")})
	testkit.Must(t, err)
	write := func(op wire.Op, command string) *wire.Request {
		return &wire.Request{Epoch: 1, Op: op, Bucket: testBucket, Parts: []wire.Part{{Shard: 1, Commands: [][]byte{golden(t, command)}}}}
	}
	for i, want := range []*wire.Request{
		{Epoch: 1, Op: wire.OpGet, AnyReplica: true, Bucket: testBucket, Parts: []wire.Part{{Shard: 1, Keys: []string{"a", ""}}}},
		{Epoch: 1, Op: wire.OpList, AnyReplica: true, Bucket: testBucket, Parts: []wire.Part{{Shard: 1, Cursor: 258, Max: 1000}}},
		write(wire.OpSet, "02 01 0000000000000001 0000000000000001 0000000000000000 00000000 0000000000000007 01 01 61 01 76"),
		write(wire.OpDelete, "02 02 0000000000000001 0000000000000002 0000000000000001 00000000 0000000000000007 01 01 61"),
		write(wire.OpIncrement, "02 04 0000000000000001 0000000000000003 0000000000000002 00000000 0000000000000007 ffffffffffffffff 01 61"),
		write(wire.OpSwap, "02 05 0000000000000001 0000000000000004 0000000000000003 00000000 0000000000000007 0000000000000003 01 61 01 76"),
	} {
		want.KnowsSplits = true
		if got := f.seenBy("n1")[i].q; !reflect.DeepEqual(got, want) {
			t.Errorf("sent %+v, want %+v", got, want)
		}
	}
}

// The answers to whole batches, in bytes.
func TestBatchAnswersHaveGoldenBytes(t *testing.T) {
	f := newFake(clusterSize{nodes: 1, shards: 1, replicas: 1})
	f.data["a"], f.versions["a"] = "vv", 5
	c := f.coordinator(kv.Limits{BatchKeys: 3})
	from := func(seq string) string {
		return " 0000000000000009 00000000000000" + seq + " 0000000000000000 00040000 4cc9077f9d7ef8ab "
	}
	for _, b := range []struct{ name, request, answer string }{
		{"get-many", "01 01 0000000000000007 03 01 61 01 62 01 61", "01 00 00  01 0000000000000005 02 7676  00  01 0000000000000005 02 7676"},
		{"exists", "01 02 0000000000000007 02 01 61 01 62", "01 00 00  01 00"},
		{"list-keys", "01 07 0000000000000007 0000000000000000", "01 00 00  01 01 61 0000000000000000"},
		{"set-many", "01 03 0000000000000007" + from("01") + "01 01 61 00 00", "01 00 00 00 0000000000000000"},
		{"delete-many", "01 04 0000000000000007" + from("02") + "01 01 61 00", "01 00 00 00 0000000000000000"},
		{"increment", "01 05 0000000000000007" + from("03") + "0000000000000102 01 61 00", "01 00 00 00 0000000000000102"},
		{
			"swap of another version", "01 06 0000000000000007" + from("04") + "0000000000000009 01 61 00 00",
			// conflict: the key has version 3, want 9
			"01 09 27 636f6e666c6963743a20746865206b6579206861732076657273696f6e20332c2077616e74 2039 01 03 0000000000000000",
		},
		{
			"too many keys", "01 04 0000000000000007" + from("05") + "04 00 00 00 00 00",
			// too large: a batch of 4 keys, at most 3 are allowed
			"01 05 33 746f6f206c617267653a2061206261746368206f662034206b6579732c206174206d6f737420332061726520616c6c6f776564 00 0000000000000000",
		},
	} {
		got, err := c.ServeBatch(t.Context(), golden(t, b.request))
		if err != nil || !bytes.Equal(got, golden(t, b.answer)) {
			t.Errorf("%s: answered %x, %v, want %x", b.name, got, err, golden(t, b.answer))
		}
	}
}
