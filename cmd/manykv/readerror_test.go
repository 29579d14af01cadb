package main

import (
	"errors"
	"testing"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/wait"
)

func TestAReadErrorYieldsNoPartialValue(t *testing.T) {
	value := []byte("a value")
	for fault := range testkit.Faults(len(value)) {
		in := wait.Interruptible(t.Context(), fault.Reader(value))
		if got, err := valueArg("-", in); !errors.Is(err, fault.Err) {
			t.Errorf("%v: got %q, %v", fault, got, err)
		}
		in.Close()
	}
}
