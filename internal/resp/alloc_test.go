//go:build !race

package resp

import (
	"strings"
	"testing"

	"github.com/manykv/manykv/internal/memory"
	"github.com/manykv/manykv/internal/testkit"
)

func TestLongPipelinesReuseTheirBuffers(t *testing.T) {
	const commands = 100
	pipeline := strings.Repeat(encode("SET", "a", strings.Repeat("x", 2000)), commands)
	source := strings.NewReader("")
	r := newReader(source, true)
	got := testkit.BytesPerRun(20, func() {
		source.Reset(pipeline)
		if read := gather(t, r); len(read) != commands {
			t.Fatalf("got %d commands, want %d", len(read), commands)
		}
	})
	if want := len(pipeline) / 8; got > want {
		t.Errorf("got %d bytes for a pipeline of %d, want at most %d", got, len(pipeline), want)
	}
}

// A client that does not read its replies makes the buffer grow many times before anything is parsed.
func TestReadingAheadKeepsNoLargeBufferThatItHasLeft(t *testing.T) {
	r := newReader(strings.NewReader(""), true)
	r.MaxBytes = 16 << 20
	_ = r.ReadAhead(strings.NewReader(strings.Repeat("PING\r\n", 2<<20))) // it ends with the source
	kept := 0
	for _, b := range r.replaced {
		kept += cap(b)
	}
	if len(r.buf) < 8<<20 || kept > 2*memory.MaxBuffer {
		t.Errorf("after %d bytes, earlier buffers of %d bytes are kept, want at most %d", len(r.buf), kept, 2*memory.MaxBuffer)
	}
}
