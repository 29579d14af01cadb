package cluster

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/virtual"
	"github.com/manykv/manykv/kv"
)

// levelClients returns the bucket "files" of a client that splits batches itself and of one that
// sends them through a node. Both read at the given level.
func levelClients(t *testing.T, c *testCluster, level kv.Level) map[string]*client.Bucket {
	t.Helper()
	buckets := make(map[string]*client.Bucket)
	for name, through := range map[string]bool{"client": false, "through": true} {
		cfg := c.ClientConfig()
		cfg.Through, cfg.Read = through, level
		cl := c.Client(cfg)
		if len(buckets) == 0 {
			bucket(t, cl, "files")
		}
		var err error
		buckets[name], err = cl.Bucket(t.Context(), "files")
		testkit.Must(t, err)
	}
	return buckets
}

// Without a majority, stale reads still work and return their age.
func TestStaleReads(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		c := startCluster(t, 3)
		buckets := levelClients(t, c, kv.Stale)
		keys := []string{"a", "b", "c", "none"}
		began := time.Now()
		for _, key := range keys[:3] {
			testkit.Must(t, buckets["client"].Expiring(time.Hour).Set(t.Context(), key, []byte(key)))
		}
		written := time.Now()
		read := func(b *client.Bucket) (asked time.Time, age time.Duration) {
			t.Helper()
			asked = time.Now()
			pairs, age, err := b.GetManyAge(t.Context(), keys)
			testkit.Must(t, err)
			for i, key := range keys[:3] {
				if age < asked.Sub(written) && (pairs[i] == nil || string(pairs[i].Value) != key) {
					t.Errorf("%s: %+v, at most %v old", key, pairs[i], age)
				}
			}
			if pairs[3] != nil {
				t.Errorf("got %+v for a key that is not there", pairs[3])
			}
			return asked, age
		}
		for name, b := range buckets {
			testkit.Eventually(t, func() string {
				if asked, age := read(b); age >= asked.Sub(written) {
					return fmt.Sprintf("%s: what is read is %v old", name, age)
				}
				return ""
			})
		}

		testkit.Eventually(t, func() string {
			n3, since := c.Nodes[2], time.Since(written)
			for _, g := range n3.currentMap().Groups {
				if r := n3.replica(g.Shard); r == nil || n3.requests.Age(r) >= since {
					return fmt.Sprintf("n3 may lack writes to shard %d", g.Shard)
				}
			}
			if _, found, err := n3.catalog.Bucket("files"); !found {
				return fmt.Sprintf("n3 does not know the bucket: %v", err)
			}
			return ""
		})
		c.Stop(0)
		c.Stop(1)
		stopped := time.Now()
		for name, through := range map[string]bool{"client opened later": false, "through, opened later": true} {
			cfg := c.ClientConfig()
			cfg.Through, cfg.Read = through, kv.Stale
			b, err := c.Client(cfg).Bucket(t.Context(), "files")
			testkit.Must(t, err)
			buckets[name] = b
		}
		for name, b := range buckets {
			ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
			if _, _, err := b.Reading(kv.Linearizable).Get(ctx, "a"); !errors.Is(err, kv.ErrUnavailable) {
				t.Errorf("%s: a linearizable read without a majority: %v, want %v", name, err, kv.ErrUnavailable)
			}
			cancel()
			if asked, age := read(b); age < asked.Sub(stopped) || age == kv.AgeUnknown {
				t.Errorf("%s: at most %v old, %v after the majority was stopped", name, age, asked.Sub(stopped))
			}
			there, err := b.Exists(t.Context(), "a")
			listed, _, errList := b.ListKeys(t.Context(), 0)
			if err != nil || errList != nil || !there || len(listed) != 3 {
				t.Errorf("%s: exists: %v, %v; list: %q, %v", name, there, err, listed, errList)
			}
			items, err := b.Items(t.Context(), []string{"a"})
			testkit.Must(t, err)
			if items[0] == nil || items[0].TTL > time.Hour || items[0].TTL < time.Hour-time.Since(began)-time.Second {
				t.Errorf("%s: the item is %+v, want one that lasts an hour from %v ago on", name, items[0], time.Since(began))
			}
		}
	})
}

// Leaders with a lease answer without asking others, and reads still return all acknowledged
// writes, even while leaders change.
func TestLeaseReads(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		c := startCluster(t, 3)
		buckets := levelClients(t, c, kv.Lease)
		leased := func() (n uint64) {
			for _, node := range c.Nodes {
				n += node.confirm.Stats().Leased
			}
			return n
		}
		moved := 0
		for i := range 400 {
			value := fmt.Sprint(i)
			testkit.Must(t, buckets["client"].Set(t.Context(), "k", []byte(value)))
			for name, b := range buckets {
				if got, _, err := b.Get(t.Context(), "k"); err != nil || string(got) != value {
					t.Fatalf("%s: read %q, %v after %s was written", name, got, err, value)
				}
			}
			if i >= 200 && moved == 0 { // during elections, there may be nothing to hand over
				for _, node := range c.Nodes {
					for _, r := range node.replicaSet() {
						if r.Leads() && r.HandOver(t.Context(), "") == nil { // it fails while another transfer is in progress
							moved++
						}
					}
				}
			}
		}
		if moved == 0 {
			t.Error("no leadership has moved")
		}
		if leased() == 0 {
			t.Error("no read was answered by a lease")
		}
	})
}
