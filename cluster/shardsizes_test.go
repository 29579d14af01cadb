package cluster

import (
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/sharding"
)

func TestStatusesShareCostlySizes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var sizes shardSizes
		replica := coordinator.ShardStatus{Shard: 1, LastSlot: 99}
		expect := func(when string, actual, want uint64) {
			statuses := []coordinator.ShardStatus{replica}
			sizes.fill(statuses, func([]sharding.Shard) []replicaSize {
				time.Sleep(time.Second)
				return []replicaSize{{bytes: actual}}
			})
			if got := statuses[0].Bytes; got != want {
				t.Errorf("%s: got %d bytes, want %d", when, got, want)
			}
		}
		expect("at first", 10, 10)
		expect("right afterwards", 20, 10)
		replica.LastSlot = 49
		expect("after a split", 5, 5)
		time.Sleep(maxSizesAge)
		go expect("much later", 30, 30)
		synctest.Wait()
		expect("during a measurement", 30, 5)
		time.Sleep(2 * time.Second)
		expect("after that measurement", 40, 30)
	})
}

func TestStatusesMeasureChangedReplicasOnlyOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var sizes shardSizes
		var measurements atomic.Int64
		measure := func(shards []sharding.Shard) (all []replicaSize) {
			measurements.Add(1)
			time.Sleep(5 * time.Second)
			for _, s := range shards {
				all = append(all, replicaSize{bytes: 10 * uint64(s)})
			}
			return all
		}
		poll := func(when string, want int64, shards ...sharding.Shard) {
			var pollers sync.WaitGroup
			for range 20 {
				pollers.Go(func() {
					var statuses []coordinator.ShardStatus
					for _, s := range shards {
						statuses = append(statuses, coordinator.ShardStatus{Shard: s})
					}
					sizes.fill(statuses, measure)
					for _, s := range statuses {
						if s.Bytes != 10*uint64(s.Shard) {
							t.Errorf("%s: shard %d has %d bytes", when, s.Shard, s.Bytes)
						}
					}
				})
			}
			pollers.Wait()
			if got := measurements.Swap(0); got != want {
				t.Errorf("%s: got %d measurements, want %d", when, got, want)
			}
		}

		poll("at first", 1, 1, 2)
		poll("with a new replica", 1, 1, 2, 3)
		poll("after a replica was dropped", 0, 1, 3)
	})
}
