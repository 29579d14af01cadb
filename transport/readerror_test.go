package transport

import (
	"io"
	"testing"

	"github.com/manykv/manykv/internal/testkit"
)

func TestAReadErrorYieldsNoPartialMessage(t *testing.T) {
	refused := append(header{kind: frameRequest, id: 1, length: 2, total: testLimit + 1}.append(nil), "no"...)
	wire := append(header{kind: frameRequest, id: 2, length: 3, total: 5}.append(refused), "hel"...)
	wire = append(header{kind: frameMore, id: 2, length: 2}.append(wire), "lo"...)
	for fault := range testkit.Faults(len(wire)) {
		_, body, err := newFrameReader(fault.Reader(wire), new(counters), admitSmall, frameRequest).next()
		if (err == nil) != (fault.Offset == len(wire)) || err == nil && string(body) != "hello" {
			t.Fatalf("%v: got %q, %v", fault, body, err)
		}
	}
	for n := 1; n < len(refused); n++ {
		if _, _, err := readerOf(refused[:n]).next(); err != io.ErrUnexpectedEOF {
			t.Errorf("%d bytes of a skipped frame: got %v, want %v", n, err, io.ErrUnexpectedEOF)
		}
	}
}
