//go:build !race

package coordinator

import "testing"

// TestAllocations checks that calls of 100 keys to 3 nodes allocate nothing for each key, and reads nothing for
// each shard either.
func TestAllocations(t *testing.T) {
	get, set := benchCalls(t, 6)
	wideGet, _ := benchCalls(t, 64)
	for _, op := range []struct {
		name      string
		do        func() error
		maxAllocs float64
	}{
		{"get-many", get, 38}, // measured: 33
		{"get-many of 64 shards", wideGet, 38},
		{"set-many", set, 100}, // measured: 86
	} {
		n := testing.AllocsPerRun(50, func() {
			if err := op.do(); err != nil {
				t.Error(err)
			}
		})
		t.Logf("%s: %v allocations", op.name, n)
		if n > op.maxAllocs {
			t.Errorf("%s: %v allocations for 100 keys, want at most %v", op.name, n, op.maxAllocs)
		}
	}
}
