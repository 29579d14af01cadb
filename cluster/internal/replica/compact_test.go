package replica

import "testing"

func TestLargeShardsGetMoreRoomToCatchUp(t *testing.T) {
	const journal, GiB = 512 << 20, 1 << 30
	for _, c := range []struct{ shard, free, want int64 }{
		{GiB, 1000 * GiB, 3 * journal},
		{100 * GiB, 1000 * GiB, 25 * GiB},
		{100 * GiB, 20 * GiB, 5 * GiB},
	} {
		if got := catchUpLimit(journal, c.shard, c.free); got != c.want {
			t.Errorf("%+v: got %d", c, got)
		}
	}
}
