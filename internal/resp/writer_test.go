package resp

import (
	"bytes"
	"fmt"
	"math"
	"testing"
)

// A connection drops a buffer that exceeds KeptBuffer, and would then grow another one for each long reply.
func TestLongRepliesReuseOneBuffer(t *testing.T) {
	for _, size := range []int{0, 250, 2333, maxCopied, maxCopied + 1, 2 * KeptBuffer} {
		var w, whole Writer
		var sent []byte
		w.Spill = func(value []byte) {
			sent, w.Buf = append(append(sent, w.Buf...), value...), w.Buf[:0]
		}
		for i := range 1 + 4*KeptBuffer/(size+bulkFraming) {
			value := bytes.Repeat([]byte{byte(i)}, size)
			w.Bulk(value)
			whole.Bulk(value)
		}
		w.Spill(nil)
		if !bytes.Equal(sent, whole.Buf) || cap(w.Buf) > KeptBuffer {
			t.Errorf("values of %d bytes: sent %d bytes from a buffer of %d, want the same %d as without Spill", size, len(sent), cap(w.Buf), len(whole.Buf))
		}
	}
}

func TestNumbersOfAllLengths(t *testing.T) {
	numbers := []int64{math.MinInt64, math.MaxInt64}
	for n := int64(-1100); n <= 11_000; n++ {
		numbers = append(numbers, n)
	}
	for _, n := range numbers {
		var w Writer
		w.Integer(n)
		if want := fmt.Sprintf(":%d\r\n", n); string(w.Buf) != want {
			t.Fatalf("got %q, want %q", w.Buf, want)
		}
	}
}
