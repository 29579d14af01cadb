package bucketid_test

import (
	"testing"

	"github.com/manykv/manykv/internal/bucketid"
	"github.com/manykv/manykv/internal/numbering"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

func TestHandlesAreGolden(t *testing.T) {
	for _, c := range []struct {
		handle, id, stable uint64
		generation         uint8
	}{
		{7, 7, 7, 0},
		{0x0020_0000_0000_0007, 7, 7, 1},
		{0x8046_0000_0000_0007, 0x8006_0000_0000_0007, 0x8046_0000_0000_0007, 2},
		{0x0fff_ffff_ffff_ffff, 1<<53 - 1, 0x0fff_ffff_ffff_ffff, 127},
		{kv.ReceiptsBucket, kv.ReceiptsBucket, kv.ReceiptsBucket, 0},
	} {
		id, generation := bucketid.Of(c.handle), bucketid.Generation(c.handle)
		if id != c.id || generation != c.generation || bucketid.Handle(id, generation) != c.handle || bucketid.Stable(c.handle) != c.stable {
			t.Errorf("handle %#x has ID %#x and generation %d, want %#v", c.handle, id, generation, c)
		}
		if sharding.HashString(c.handle, "{a}b") != sharding.HashString(id, "{a}b") || numbering.Version(c.handle, 5) != numbering.Version(id, 5) {
			t.Errorf("the generation of %#x changes hashes or versions", c.handle)
		}
	}
}
