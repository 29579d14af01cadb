//go:build !race

package traffic

import (
	"slices"
	"testing"

	"github.com/manykv/manykv/coordinator/wire"
)

// A large answer is always decoded, but only the few that are sampled may allocate.
func TestLargeReadsOfSmallValuesAllocateNothing(t *testing.T) {
	s := NewSampler()
	s.loadOf("ann").Store(1 << 30)
	request, answer := getMany(1, slices.Repeat([]string{"k"}, certainBytes/100), 100)
	var allocs []float64
	for range 10 { // one in some thousand calls is sampled
		allocs = append(allocs, testing.AllocsPerRun(1, func() { s.CountCall("ann", wire.MethodParts, request, answer) }))
	}
	if slices.Min(allocs) > 0 {
		t.Errorf("got %v allocations, want calls without any", allocs)
	}
}
