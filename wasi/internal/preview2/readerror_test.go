package preview2

import (
	"io"
	"testing"

	"github.com/manykv/manykv/internal/testkit"
)

func TestAReadErrorIsNotTheEndOfAStream(t *testing.T) {
	s := New(Config{Running: t.Context})
	defer s.Close()
	data := []byte("a body")
	for fault := range testkit.Faults(len(data)) {
		for _, prompt := range []bool{false, true} {
			in := &input{s: s, r: fault.Reader(data), prompt: prompt}
			for _, want := range []string{string(data[:fault.Offset]), ""} {
				got, err := io.ReadAll(in)
				if string(got) != want || err != fault.Err || streamFailure(err).(variant).Case != 0 {
					t.Fatalf("%v: got %q, %v, want %q and last-operation-failed", fault, got, err, want)
				}
			}
			trailers := &futureTrailers{b: &incomingBody{in: in}}
			if got := trailers.get().Value.(variant); got.Case != 1 {
				t.Fatalf("%v: got the trailers %v, want an error code", fault, got)
			}
		}
	}
}
