package wasi

import (
	"io"
	"testing"

	"github.com/manykv/manykv/internal/testkit"
)

func TestAReadErrorOfStdinIsFinal(t *testing.T) {
	data := []byte("input")
	for fault := range testkit.Faults(len(data)) {
		in := &stdin{in: &Instance{running: t.Context()}, r: fault.Reader(data)}
		for _, want := range []string{string(data[:fault.Offset]), ""} {
			if got, err := io.ReadAll(in); string(got) != want || err != fault.Err {
				t.Errorf("%v: got %q, %v, want %q and the error", fault, got, err, want)
			}
		}
	}
}
