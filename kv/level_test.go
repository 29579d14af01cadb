package kv

import (
	"errors"
	"testing"
)

func TestParseLevel(t *testing.T) {
	for name, want := range map[string]Level{"": Linearizable, "linearizable": Linearizable, "lease": Lease, "stale": Stale, "leader": Leader} {
		got, err := ParseLevel(name)
		if err != nil || got != want {
			t.Errorf("%q: %v, %v; want %v", name, got, err, want)
		}
		if name != "" && got.String() != name {
			t.Errorf("%v has the name %q", got, got.String())
		}
	}
	if _, err := ParseLevel("fresh"); !errors.Is(err, ErrInvalid) {
		t.Errorf("got %v, want %v", err, ErrInvalid)
	}
}
