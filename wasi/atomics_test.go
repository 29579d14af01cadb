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
	const keyAt, keyBytes, delta = 0x400, 1, 2
	in.memory.WriteByte(keyAt, 'k')
	testkit.Must(t, in.handles.table.Get(firstHandle).grant.Bucket.Set(t.Context(), "k", []byte("-5")))
	testkit.Must(t, callHostile(t, in, "increment", draft, firstHandle, keyAt, keyBytes, delta, resultAt))
	result, _ := in.memory.Read(resultAt, 16)
	if sum := int64(binary.LittleEndian.Uint64(result[8:])); result[0] != 0 || sum != -3 {
		t.Errorf("case %d, %d; want 0 and -3", result[0], sum)
	}
}
