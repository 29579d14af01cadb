//go:build !race

package resp

import (
	"strings"
	"testing"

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
