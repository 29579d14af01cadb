package wasi

import (
	"encoding/binary"
	"testing"

	"github.com/manykv/manykv/internal/testkit"
)

// A negative sum has been applied, so it is no error, even in draft, whose numbers are unsigned: after an error, a
// guest would add again.
func TestDraftIncrementBelowZero(t *testing.T) {
	in := hostileInstance(t)
	in.memory.WriteByte(0x400, 'k')
	testkit.Must(t, in.handles.table.Get(1).grant.Bucket.Set(t.Context(), "k", []byte("-5")))
	testkit.Must(t, callHostile(t, in, "increment", draft, 1, 0x400, 1, 2, 0x100))
	result, _ := in.memory.Read(0x100, 16)
	if sum := int64(binary.LittleEndian.Uint64(result[8:])); result[0] != 0 || sum != -3 {
		t.Errorf("case %d, %d; want 0 and -3", result[0], sum)
	}
}
