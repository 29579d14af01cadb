package wire

import (
	"fmt"
	"testing"
)

// Older answers end before the origin, so this message does not fit into TestMessagesHaveGoldenBytes.
func TestAnOriginHasGoldenBytes(t *testing.T) {
	b := BucketAnswer{ID: 258, Origin: 7}.Append(nil)
	a, err := DecodeBucketAnswer(b)
	const want = "0100000000" + "0000000000000102" + "0000" + "0000000000000007"
	if fmt.Sprintf("%x", b) != want || a.ID != 258 || a.Origin != 7 || err != nil {
		t.Errorf("got %x, which decodes to %+v, %v; want %s", b, a, err, want)
	}
}
