package raftnet

import (
	"errors"
	"io"
	"strings"
	"testing"

	"github.com/manykv/manykv/internal/testkit"
)

func TestAReadErrorYieldsNoPartialSnapshot(t *testing.T) {
	frame := frameOf(server("n1"), server("n2"), record{shard: 1, seq: 2}, goldenRequest())
	wire := writeStream(t, frame, "one", "two")
	for fault := range testkit.Faults(len(wire) - 1) {
		in := &streamReader{r: fault.Reader(wire)}
		var got []byte
		_, _, _, err := in.envelope()
		if err == nil {
			got, err = io.ReadAll(newSnapshotReader(in, func(int) {}))
		}
		if !errors.Is(err, fault.Err) || !strings.HasPrefix("onetwo", string(got)) {
			t.Fatalf("receiving, %v: got %q, %v", fault, got, err)
		}
	}
	state := []byte("state")
	for fault := range testkit.Faults(len(state)) {
		out := &streamWriter{w: io.Discard}
		if err := out.copy(fault.Reader(state)); !errors.Is(err, fault.Err) {
			t.Fatalf("sending, %v: got %v", fault, err)
		}
	}
}
