package backup

import "testing"

func TestARestoreIsAsFarAsItsSlowerSide(t *testing.T) {
	for _, c := range []struct{ read, pairs, allPairs, want int64 }{
		{1000, 10, 40, 250}, // all is read, a quarter written
		{100, 40, 40, 100},  // the chosen bucket came first
		{100, 0, 0, 100},    // it is empty
	} {
		m := &meter{total: 1000}
		m.read.Store(c.read)
		if got := m.restoring(c.pairs, c.allPairs); got.Done != c.want || got.Total != 1000 {
			t.Errorf("%+v: got %+v", c, got)
		}
	}
}
