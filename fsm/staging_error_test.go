package fsm

import (
	"testing"

	"github.com/manykv/manykv/internal/testkit"
)

func TestAReadErrorStagesNoPartialShard(t *testing.T) {
	s := openMem(t)
	stream := streamed(t, goldenShard(t, s))
	for fault := range testkit.Faults(len(stream) - 1) {
		if _, err := s.Stage(5, fault.Reader(stream)); err == nil {
			t.Fatalf("%v: the shard was staged", fault)
		}
		if err := s.Restore(5); err == nil {
			t.Fatalf("%v: the shard was restored", fault)
		}
	}
	testkit.Must(t, stage(t, s, 5, stream))
}
