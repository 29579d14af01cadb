package catalogue_test

import (
	"errors"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/manykv/manykv/fsm/catalogue"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// The store restarts after each step.
func TestNumberedBuckets(t *testing.T) {
	create := func(name string) []byte { return catalogue.AppendCreateBucket(nil, name) }
	numbered := func(number uint64, command []byte) []byte { return catalogue.AppendNumbered(nil, number, command) }
	if got, want := string(numbered(258, create("a"))), "\x02\x30\x00\x00\x00\x00\x00\x00\x01\x02\x02\x11\x01a"; got != want {
		t.Errorf("the command is %q, want %q", got, want)
	}
	fs := vfs.NewMem()
	for i, step := range []struct {
		name    string
		command []byte
		err     error
		id      uint64
		buckets int
	}{
		{"counted", create("a"), nil, 1, 1},
		{"numbered", numbered(100, create("b")), nil, 100, 2},
		{"overtaken", numbered(99, create("c")), nil, 101, 3},
		{"a name that is taken", numbered(900, create("c")), kv.ErrExists, 0, 3},
		{"hash tags", numbered(200, catalogue.AppendMakeBucket(nil, "d", kv.BucketOptions{HashTags: true})), nil, 200 | sharding.HashTags, 4},
		{"a token", numbered(300, catalogue.AppendOnce(nil, 7, create("e"))), nil, 300, 5},
		{"its copy", numbered(400, catalogue.AppendOnce(nil, 7, create("e"))), nil, 300, 5},
		{"a reserved number", numbered(kv.ReceiptsBucket, create("f")), kv.ErrInvalid, 0, 5},
		{"nested", numbered(500, numbered(600, create("f"))), kv.ErrInvalid, 0, 5},
		{"no command", numbered(500, nil), kv.ErrInvalid, 0, 5},
		{"delete", catalogue.AppendDeleteBucket(nil, "b", 0), nil, 100, 4},
	} {
		s := openOn(t, fs)
		c := catalogueOf(t, s)
		if r := run(c, uint64(1+i), step.command)[0]; !errors.Is(r.Err, step.err) || r.Value != step.id || c.BucketCount() != step.buckets {
			t.Errorf("%s: got %v, ID %d and %d buckets, want %v, %d and %d", step.name, r.Err, r.Value, c.BucketCount(), step.err, step.id, step.buckets)
		}
		closeStore(t, s)
	}
}
