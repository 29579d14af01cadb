//go:build !race

package transport

import (
	"bytes"
	"testing"

	"github.com/manykv/manykv/internal/testkit"
)

func TestALargeRequestAllocatesLittleMoreThanItsSize(t *testing.T) {
	const size = 256 << 10
	q := newSendQueue(requestQueueBytes, requestShareBytes, false, nil, new(counters))
	testkit.Must(t, q.tryPush(message(header{id: 1, total: size})))
	q.finish()
	var written pageStream
	testkit.Must(t, q.run(&written))
	wire, source := bytes.Join(written.pages, nil), bytes.NewReader(nil)
	in := newFrameReader(source, new(counters), func(header) (bool, error) { return true, nil }, frameRequest)
	got := testkit.BytesPerRun(10, func() {
		source.Reset(wire)
		_, _, err := in.next()
		testkit.Must(t, err)
	})
	if want := size * 5 / 4; got > want {
		t.Errorf("got %d bytes for a request of %d, want at most %d", got, size, want)
	}
}
