package admission

import (
	"slices"
	"testing"
	"time"

	"github.com/manykv/manykv/kv"
)

func TestShardsTakeTurns(t *testing.T) {
	const shards, each, size = 32, 20, 256 << 10
	const oneCommand = 10 * size * time.Nanosecond
	onNode(t, func(t *testing.T, n *fakeNode, s *fakeShard) {
		s.timed(carrying(1))
		large := slices.Repeat([][]byte{carrying(size)}, 2)
		done := start(shards, func(int) {
			own := n.newShard()
			for range each {
				if took := own.timed(large...); took > (2*shards+minTurns)*oneCommand {
					t.Errorf("a shard waits %v for two turns", took)
				}
			}
		})
		var slowest time.Duration
		for len(done) == 0 {
			slowest = max(slowest, s.timed(carrying(1)))
		}
		if slowest > (minTurns+1)*oneCommand {
			t.Errorf("a small write takes %v, a large command %v", slowest, oneCommand)
		}
	})
}

func TestStuckShardsLoseTheirTurns(t *testing.T) {
	onNode(t, func(t *testing.T, n *fakeNode, healthy *fakeShard) {
		healthy.timed(carrying(1))
		large := slices.Repeat([][]byte{carrying(256 << 10)}, 3)
		start(minTurns, func(int) {
			stuck := n.newShard()
			stuck.stuck = true
			stuck.write(large...)
		})
		time.Sleep(overdueTime / 2)
		if took := healthy.timed(large...); took > overdueTime {
			t.Errorf("a write to the healthy shard takes %v", took)
		}
		time.Sleep(time.Millisecond)
		if shares := n.sharers.Load(); shares != 0 {
			t.Errorf("%d stuck shards keep their share", shares)
		}
	})
}

func TestShedProposalsAreRefused(t *testing.T) {
	onNode(t, func(t *testing.T, _ *fakeNode, s *fakeShard) {
		s.stuck = true
		_, err := s.Propose(t.Context(), [][]byte{carrying(24 << 20)})
		wantError(t, "the first proposal", err, nil)
		got, err := s.results(time.Second, carrying(LargeBytes))
		if len(got) != 1 || got[0].Outcome != kv.OutcomeNotApplied || got[0].Code != kv.CodeUnavailable {
			t.Errorf("got %+v, %v; want a refusal", got, err)
		}
	})
}
