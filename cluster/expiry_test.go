package cluster

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/virtual"
	"github.com/manykv/manykv/kv"
)

// TestPairsEnd checks that keys expire on time, however they were written, and that an election
// does not extend their TTL.
func TestPairsEnd(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		c := startCluster(t, 3)
		cl := c.Client(c.ClientConfig())
		b := bucket(t, cl, "files")
		views := []*client.Bucket{b, c.through(0, "files"), c.through(1, "files")}
		pairs := somePairs(50, "short")
		const ttl = 2500 * time.Millisecond
		for i, v := range views {
			began := time.Now()
			testkit.Must(t, v.Expiring(ttl).SetMany(t.Context(), pairs))
			items, err := v.Items(t.Context(), keysOf(pairs))
			testkit.Must(t, err)
			for j, item := range items {
				if item == nil || string(item.Value) != string(pairs[j].Value) || item.TTL <= 0 || item.TTL > ttl {
					t.Fatalf("view %d: %s is %+v, want %q for at most %v", i, pairs[j].Key, item, pairs[j].Value, ttl)
				}
			}
			if i == 0 {
				for s := range c.Nodes[0].replicaSet() {
					if r := c.Nodes[0].replica(s); r.Data() != nil && r.Leads() {
						_ = r.HandOver(t.Context(), "")
					}
				}
			}
			var last time.Duration
			testkit.Eventually(t, func() string {
				reader := views[(i+1)%len(views)]
				asked := time.Since(began)
				there, err := reader.ExistsMany(t.Context(), keysOf(pairs))
				testkit.Must(t, err)
				left := 0
				for _, exists := range there {
					if exists {
						left++
					}
				}
				if left < len(pairs) && time.Since(began) < ttl {
					t.Errorf("view %d: %d of %d pairs are left %v after they were set for %v", i, left, len(pairs), time.Since(began), ttl)
				}
				if left > 0 {
					last = asked
					return fmt.Sprintf("%d pairs are left", left)
				}
				return ""
			})
			t.Logf("view %d: the last pair was seen %v after it was set for %v", i, last, ttl)
		}
		if n, err := b.Count(t.Context(), ""); err != nil || n != 0 {
			t.Errorf("%d keys are left, %v", n, err)
		}
	})
}

// TestChange checks that keys of one slot change together or not at all, however the change is
// sent.
func TestChange(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		c := startCluster(t, 3)
		cl := c.Client(c.ClientConfig())
		testkit.Eventually(t, func() string { return c.versions(codec.NewestVersion) })
		testkit.Must(t, cl.CreateBucketWith(t.Context(), "tagged", kv.BucketOptions{HashTags: true}))
		b, err := cl.Bucket(t.Context(), "tagged")
		testkit.Must(t, err)
		for i, v := range []*client.Bucket{b, c.through(0, "tagged")} {
			name, mail := fmt.Sprintf("{user%d}:name", i), fmt.Sprintf("{user%d}:mail", i)
			at, err := v.Change(t.Context(),
				kv.Change{Key: name, Check: true, Do: kv.ChangeSet, Value: []byte("Ann")},
				kv.Change{Key: mail, Do: kv.ChangeSet, Value: []byte("ann@example.org"), TTL: time.Hour})
			testkit.Must(t, err)
			_, err = v.Change(t.Context(),
				kv.Change{Key: mail, Do: kv.ChangeDelete},
				kv.Change{Key: name, Check: true, Version: at + 1})
			if !errors.Is(err, kv.ErrConflict) {
				t.Errorf("a change with a wrong version: %v", err)
			}
			items, err := v.Items(t.Context(), []string{name, mail, "none"})
			testkit.Must(t, err)
			if items[0].Version != at || items[0].TTL != 0 || items[1].Version != at || items[1].TTL > time.Hour || items[1].TTL < time.Minute || items[2] != nil {
				t.Errorf("the items are %+v, %+v, %+v, want two of version %d", items[0], items[1], items[2], at)
			}
			if _, err := v.Change(t.Context(), kv.Change{Key: name, Check: true}, kv.Change{Key: "{other}", Check: true}); !errors.Is(err, kv.ErrInvalid) {
				t.Errorf("keys of two slots: %v", err)
			}
			large := make([]byte, 3<<20)
			large[len(large)-1] = 1
			_, err = v.Change(t.Context(), kv.Change{Key: name, Check: true, Version: at, Do: kv.ChangeSet, Value: large, TTL: time.Hour})
			testkit.Must(t, err)
			items, err = v.Items(t.Context(), []string{name})
			testkit.Must(t, err)
			if string(items[0].Value) != string(large) || items[0].TTL == 0 {
				t.Errorf("a value of %d bytes with %v to live, want %d bytes", len(items[0].Value), items[0].TTL, len(large))
			}
			n, err := v.Change(t.Context(), kv.Change{Key: name, Do: kv.ChangeDelete}, kv.Change{Key: mail, Do: kv.ChangeDelete}, kv.Change{Key: name, Do: kv.ChangeDelete})
			if err != nil || n != 2 {
				t.Errorf("deleted %d pairs, %v, want 2", n, err)
			}
			testChangeMany(t, v)
		}
	})
}

// testChangeMany changes each key independently, with its own expiry, in any number of shards.
func testChangeMany(t *testing.T, b *client.Bucket) {
	t.Helper()
	large := make([]byte, 1<<20)
	changes := []kv.Change{{Key: "gone", Do: kv.ChangeSet}, {Key: "gone", Do: kv.ChangeDelete}, {Key: "large", Do: kv.ChangeSet, Value: large, TTL: time.Hour}}
	var keys []string
	for i := range 100 {
		keys = append(keys, fmt.Sprintf("key %d", i))
		changes = append(changes, kv.Change{Key: keys[i], Do: kv.ChangeSet, Value: []byte(keys[i]), TTL: time.Duration(i) * time.Hour})
	}
	testkit.Must(t, b.ChangeMany(t.Context(), changes))
	items, err := b.Items(t.Context(), append(keys, "large", "gone"))
	testkit.Must(t, err)
	for i := range keys {
		if it, ttl := items[i], time.Duration(i)*time.Hour; it == nil || string(it.Value) != keys[i] || it.TTL > ttl || it.TTL < ttl-time.Minute {
			t.Errorf("%s is %+v, want one that lasts %v", keys[i], it, ttl)
		}
	}
	if it := items[len(keys)]; it == nil || len(it.Value) != len(large) || it.TTL == 0 {
		t.Errorf("a large value is %+v, want %d bytes with an end", it, len(large))
	}
	if items[len(keys)+1] != nil {
		t.Errorf("a key that is set and deleted exists")
	}
	if err := b.ChangeMany(t.Context(), []kv.Change{{Key: "a", Check: true}}); !errors.Is(err, kv.ErrInvalid) {
		t.Errorf("a change with a version: %v", err)
	}
}

// The limit of an answer counts values, but not the TTLs that items carry.
func TestItemsAtTheLimitOfAnAnswer(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		c := startCluster(t, 1)
		cfg := c.ClientConfig()
		cfg.Limits.AnswerBytes = 40
		b := bucket(t, c.Client(cfg), "files")
		testkit.Must(t, b.SetMany(t.Context(), []kv.Pair{{Key: "a", Value: make([]byte, 20)}, {Key: "b", Value: make([]byte, 20)}, {Key: "c", Value: make([]byte, 1)}}))
		if _, err := b.Items(t.Context(), []string{"a", "b"}); err != nil {
			t.Errorf("40 bytes: %v", err)
		}
		if _, err := b.Items(t.Context(), []string{"a", "b", "c"}); !errors.Is(err, kv.ErrTooLarge) {
			t.Errorf("41 bytes: got %v, want %v", err, kv.ErrTooLarge)
		}
	})
}

func TestTheLargestAnswerOfItemsFitsANodesMemory(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		const answerBytes = 2 << 20
		c := newCluster(t, 1, func(_ int, cfg *Config) {
			cfg.RequestBytes, cfg.Limits.AnswerBytes = MinRequestBytes, answerBytes
		})
		c.startAll()
		cfg := c.ClientConfig()
		cfg.Through = true
		b := bucket(t, c.Client(cfg), "files")
		keys := []string{"a", "b", "c", "d"}
		for _, key := range keys {
			testkit.Must(t, b.Set(t.Context(), key, make([]byte, answerBytes/4)))
		}
		items, err := b.Items(t.Context(), keys)
		testkit.Must(t, err)
		if got := len(items[3].Value); got != answerBytes/4 {
			t.Errorf("got a value of %d bytes, want %d", got, answerBytes/4)
		}
	})
}
