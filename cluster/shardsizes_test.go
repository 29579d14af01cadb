package cluster

import (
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
