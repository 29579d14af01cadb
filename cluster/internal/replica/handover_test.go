package replica_test

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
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
			if err := r.CommitEntry(t.Context()); err != nil {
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

// In an idle shard, the first attempt cannot tell that the successor receives nothing.
func TestAfterAFailedHandOverTheSuccessorMustReceiveAnEntry(t *testing.T) {
	inSim(t, func(t *testing.T, c *probedCluster) {
		leader, followers := c.others()
		r, absent := leader.parent(), followers[0]
		c.connect(absent, false)
		if r.HandOver(t.Context(), absent.server()) == nil {
			t.Fatal("a disconnected follower took over")
		}
		failed := make(chan error, 1)
		go func() { failed <- r.HandOver(t.Context(), absent.server()) }()
		time.Sleep(100 * time.Millisecond)
		if err := r.CommitEntry(t.Context()); err != nil {
			t.Errorf("a write during the second attempt: %v", err)
		}
		<-failed
	})
}

// The successor has all committed entries when the transfer begins, but its disk stalls at the next one.
func TestATransferThatTimesOutDelaysWritesOnlyBriefly(t *testing.T) {
	testkit.Slow(t)
	inSim(t, func(t *testing.T, c *probedCluster) {
		bucket, err := c.sim.Admin.EnsureBucket(t.Context(), "b", kv.BucketOptions{})
		testkit.Must(t, err)
		time.Sleep(time.Second)
		leader, followers := c.others()
		followers[0].host.Disk.SlowDown(1500 * time.Millisecond)
		followers[1].host.Disk.SlowDown(2 * simMoment) // so that the first write is not committed yet
		var writers sync.WaitGroup
		defer writers.Wait()
		for i := range 1000 {
			writers.Go(func() {
				time.Sleep(time.Duration(i) * 20 * time.Millisecond)
				began := time.Now()
				if err := bucket.Set(t.Context(), fmt.Sprint(i), nil); err != nil || time.Since(began) > 3*time.Second {
					t.Errorf("write %d: got %v after %v, want a success within 3 s", i, err, time.Since(began))
				}
			})
		}
		c.eventually(func() string {
			if s := leader.parent().Status(); s.Last == s.Commit {
				return "no write is in progress"
			}
			return ""
		})
		if err := leader.parent().HandOver(t.Context(), followers[0].server()); !strings.Contains(fmt.Sprint(err), "transfer timeout") {
			t.Errorf("got %v instead of a timeout: the test shows nothing", err)
		}
	})
}
