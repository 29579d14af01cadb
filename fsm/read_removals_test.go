package fsm

import (
	"testing"
	"time"

	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/kv"
)

// TestMissingKeysAreDated: Pair.Gone is never older than the key's last removal, and ignores other keys.
func TestMissingKeysAreDated(t *testing.T) {
	d := leading(t, openMem(t), 1)
	gone := func(key string) (index uint64) {
		t.Helper()
		read := Read{Bucket: 1, Gone: true, Parts: []Part{{d, []string{key}}}}
		if err := read.Get(t.Context(), 0, func(_ int, p Pair) error { index = p.Gone; return nil }); err != nil {
			t.Fatal(err)
		}
		return index
	}
	set := changeK(kv.Change{Do: kv.ChangeSet, TTL: time.Second})
	for i, c := range []struct {
		command []byte
		time    uint64
		want    uint64
	}{
		{set, 0, 0}, {codec.AppendDelete(nil, codec.Origin{}, 1, []string{"k"}), 0, 3},
		{set, 0, 0}, {changeK(kv.Change{Do: kv.ChangeDelete}), 0, 5},
		{set, 0, 0}, {codec.AppendDelete(nil, codec.Origin{}, 2, []string{"k"}), 2000, 0}, // expired, but not swept: unknown
		{codec.AppendSweep(nil, 100), 2000, 8},
	} {
		if err := d.Apply([]Entry{{Index: uint64(i) + 2, Term: 1, Time: c.time, Command: c.command}})[0].Err; err != nil {
			t.Fatal(err)
		}
		if got, other := gone("k"), gone("other"); got != c.want || other != 1 {
			t.Errorf("after entry %d, the key is gone since %d and another since %d, want %d and 1", i+2, got, other, c.want)
		}
	}
}
