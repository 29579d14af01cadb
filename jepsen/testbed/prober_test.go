//go:build linux

package testbed

import (
	"slices"
	"testing"

	"github.com/manykv/manykv/sharding"
)

func TestProbesReachNarrowShards(t *testing.T) {
	const bucket = 7
	slots := []int{-1, sharding.Slots}
	for _, p := range probePairs(bucket) {
		slots = append(slots, int(sharding.SlotOf(sharding.HashString(bucket, p.Key))))
	}
	slices.Sort(slots)
	for i, slot := range slots[1:] {
		if slot-slots[i] > MinProbedSlots {
			t.Errorf("no probe between slots %d and %d", slots[i], slot)
		}
	}
}
