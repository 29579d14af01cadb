package nodesim

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
)

// bucketWithTokens returns a bucket in which the key "short" expires after 40 s, and "long" after an hour.
func bucketWithTokens(c *Cluster) *client.Bucket {
	b, err := c.Admin.EnsureBucket(context.Background(), "tokens", kv.BucketOptions{})
	c.Must(err)
	c.Must(b.Expiring(time.Hour).Set(context.Background(), "long", []byte("1")))
	c.Must(b.Expiring(40*time.Second).Set(context.Background(), "short", []byte("1")))
	return b
}

// expectOnlyLong fails unless the first successful read and the first listing find only the key "long".
func expectOnlyLong(c *Cluster, b *client.Bucket) {
	c.Await("the keys are read", time.Minute, func() error {
		pairs, err := b.GetMany(context.Background(), []string{"short", "long"})
		if err == nil && (pairs[0] != nil || pairs[1] == nil) {
			c.Fatalf("got the pairs %v and %v, want only the second", pairs[0], pairs[1])
		}
		return err
	})
	c.Await("the keys are counted", time.Minute, func() error {
		n, err := b.Count(context.Background(), "")
		if err == nil && n != 1 {
			c.Fatalf("got %d keys, want 1", n)
		}
		return err
	})
}

func TestTTLsCountThroughAnOutage(t *testing.T) {
	testkit.Slow(t)
	for name, end := range map[string]func(*Node){
		"stop":      (*Node).Stop,
		"kill":      (*Node).Kill,
		"power cut": func(n *Node) { n.CutPower(rand.New(rand.NewPCG(1, 0))) },
	} {
		t.Run(name, func(t *testing.T) {
			Run(t, Config{}, func(t *testing.T, c *Cluster) {
				b, expiry := bucketWithTokens(c), time.Now().Add(time.Hour)
				time.Sleep(time.Second)
				for _, level := range []kv.Level{kv.Linearizable, kv.Lease, kv.Leader, kv.Stale} {
					c.Must(b.Expiring(40*time.Second).Set(t.Context(), "short", []byte("1")))
					time.Sleep(time.Second)
					for _, n := range c.Nodes() {
						end(n)
					}
					time.Sleep(time.Minute)
					for _, n := range c.Nodes() {
						n.Start()
					}
					expectOnlyLong(c, b.Reading(level))
					c.AwaitHealthy()
				}
				items, err := b.Items(t.Context(), []string{"long"})
				c.Must(err)
				if gain := items[0].TTL - time.Until(expiry); gain < 0 || gain > time.Second/2 {
					t.Errorf("four outages have extended a TTL by %v, want at most 0.5 s", gain)
				}
			})
		})
	}
}

// The first write after an outage must not find an expired key, nor may the outage shorten its own TTL.
func TestAWriteWaitsUntilTheOutageIsCounted(t *testing.T) {
	Run(t, Config{}, func(t *testing.T, c *Cluster) {
		b := bucketWithTokens(c)
		time.Sleep(time.Second)
		for _, n := range c.Nodes() {
			n.Kill()
		}
		time.Sleep(time.Minute)
		for _, n := range c.Nodes() {
			go n.Start()
		}
		sum, err := b.Expiring(40*time.Second).Increment(t.Context(), "short", 5)
		c.Must(err)
		time.Sleep(30 * time.Second)
		if found, err := b.Exists(t.Context(), "short"); sum != 5 || !found || err != nil {
			t.Errorf("got the sum %d, and %t, %v after 30 s; want a new counter that still exists", sum, found, err)
		}
	})
}

func TestStaleReadsWithoutAQuorumHideExpiredKeys(t *testing.T) {
	for name, restart := range map[string]bool{"running": false, "restarted": true} {
		t.Run(name, func(t *testing.T) {
			Run(t, Config{}, func(t *testing.T, c *Cluster) {
				b, last := bucketWithTokens(c), c.Nodes()[0]
				time.Sleep(time.Second)
				for _, n := range c.Nodes() {
					if restart || n != last {
						n.Kill()
					}
				}
				time.Sleep(time.Minute)
				if restart {
					last.Start()
				}
				expectOnlyLong(c, b.Reading(kv.Stale))
			})
		})
	}
}

// Leaders can confirm reads without a disk, but need one to expire a key.
func TestSlowDisksDoNotProlongAKey(t *testing.T) {
	Run(t, Config{}, func(t *testing.T, c *Cluster) {
		b := bucketWithTokens(c)
		time.Sleep(39 * time.Second)
		for _, n := range c.Nodes() {
			n.Disk.SlowDown(600 * time.Millisecond)
		}
		time.Sleep(1200 * time.Millisecond)
		var keys []string
		listed := make(chan error)
		go func() {
			var err error
			for key, failed := range b.Keys(t.Context(), "") {
				keys, err = append(keys, key), errors.Join(err, failed)
			}
			listed <- err
		}()
		found, err := b.Exists(t.Context(), "short")
		c.Must(errors.Join(err, <-listed))
		if found || !slices.Equal(keys, []string{"long"}) {
			t.Errorf("0.2 s after its expiry, the key exists: %t, and the keys are %q", found, keys)
		}
	})
}
