package replica_test

import (
	"testing"
	"time"

	"github.com/manykv/manykv/internal/testkit"
)

func TestRepeatedHandOversDoNotBlockWrites(t *testing.T) {
	inSim(t, func(t *testing.T, c *probedCluster) {
		r := c.leader(parentShard)
		_, followers := c.others()
		absent := followers[0]
		successor := absent.parent().Server()
		c.connect(absent, false)
		for attempt := range 4 {
			testkit.Must(t, r.CommitEntry(t.Context()))
			failed := make(chan error, 1)
			go func() { failed <- r.HandOver(t.Context(), successor) }()
			time.Sleep(100 * time.Millisecond)
			if err := r.CommitEntry(t.Context()); attempt > 0 && err != nil {
				t.Errorf("a write during attempt %d: %v", attempt+1, err)
			}
			if <-failed == nil {
				t.Fatal("a disconnected follower took over")
			}
			time.Sleep(100 * time.Millisecond)
		}
		c.connect(absent, true)
		c.eventually(func() string {
			if err := r.HandOver(t.Context(), successor); err != nil {
				return err.Error()
			}
			return ""
		})
		if got := c.leader(parentShard).Server(); got != successor {
			t.Errorf("%s leads, want %s", got, successor)
		}
	})
}
