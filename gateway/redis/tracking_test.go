package redis_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/manykv/manykv/coordinator/watch"
	"github.com/manykv/manykv/gateway/redis"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/virtual"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// Messages as clients see them.
const dropAll = ">2\r\n$10\r\ninvalidate\r\n_"

func changed(keys ...string) string {
	var b strings.Builder
	fmt.Fprintf(&b, ">2\r\n$10\r\ninvalidate\r\n*%d", len(keys))
	for _, key := range keys {
		fmt.Fprintf(&b, "\r\n$%d\r\n%s", len(key), key)
	}
	return b.String()
}

// awaitFeed makes a server watch the changes of a database until the test ends. Tracking clients wait only a second
// for that, and are then told to drop everything.
func awaitFeed(t *testing.T, addr string, db int) {
	t.Helper()
	w := dial(t, addr)
	w.send(fmt.Sprintf("subscribe __keyspace@%d__:none\r\n", db))
	if got := w.answer(); got[0] != '*' {
		t.Fatalf("SUBSCRIBE: %q", got)
	}
}

// tracker is a client that has sent HELLO 3 and CLIENT TRACKING ON.
func tracker(t *testing.T, addr, options string) *wire {
	t.Helper()
	awaitFeed(t, addr, 0)
	w := dial(t, addr)
	w.send("hello 3\r\n")
	w.answer()
	w.expect("client tracking on "+options+"\r\n", "+OK")
	return w
}

// hears reads messages until the client has been notified of all keys. It fails at a notification for the key in not.
// There may be repeated notifications for keys that the client read just after they were changed.
func (w *wire) hears(not string, keys ...string) {
	w.t.Helper()
	for len(keys) > 0 {
		m := w.answer()
		if not != "" && m == changed(not)+"\r\n" {
			w.t.Fatalf("heard of %q", not)
		}
		keys = slices.DeleteFunc(keys, func(key string) bool { return strings.Contains(m, "\r\n"+key+"\r\n") })
	}
}

// gets sends commands and compares the replies. There may be notifications between them.
func (w *wire) gets(send string, answers ...string) {
	w.t.Helper()
	w.send(send)
	for _, want := range answers {
		if got := w.reply(); got != want+"\r\n" {
			w.t.Fatalf("%.100q: got %.200q, want %.200q", send, got, want)
		}
	}
}

// reply reads one reply, and skips the notifications before it.
func (w *wire) reply() string {
	w.t.Helper()
	for {
		if got := w.answer(); got[0] != '>' {
			return got
		}
	}
}

// TestTracking: a client is notified when keys that it has read change, whoever changes them, and once per read.
func TestTracking(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		store := node(t)
		addr := serve(t, redis.Config{Store: store}).Addr().String()
		other := dial(t, serve(t, redis.Config{Store: store}).Addr().String()) // another node
		other.expect("set a 0\r\nset end 0\r\n", "+OK", "+OK")
		w := tracker(t, addr, "")
		w.gets("get a\r\n", "$1\r\n0")
		other.expect("set a 1\r\n", "+OK")
		w.hears("", "a")
		end := func(not string) { // all notifications have arrived
			t.Helper()
			w.gets("get end\r\n", "$1\r\n0")
			other.expect("set end 0\r\n", "+OK")
			w.hears(not, "end")
		}
		end("")
		other.expect("set a 2\r\nset b 1\r\n", "+OK", "+OK")
		end("a") // it has not read them again since
		w.gets("exists b\r\nmget a \xff\r\n", ":1", "*2\r\n$1\r\n2\r\n_")
		bucket, err := store.Buckets.OpenBucket(t.Context(), "redis")
		testkit.Must(t, err)
		testkit.Must(t, store.Write.SetManyFor(t.Context(), bucket, []kv.Pair{{Key: "a", Value: []byte("3")}}, 0)) // not through a gateway
		other.expect("set \xff 1\r\ndel b\r\n", "+OK", ":1")
		w.hears("", "a", "\xff", "b")
		end("")
		w.gets("get a\r\nset a 4\r\nget c\r\n", "$1\r\n3", "+OK", "_")
		w.hears("", "a") // again from the feed: see TestOwnWritesAreInvalidatedFirst

		w.gets("multi\r\nttl d\r\nget d\r\nexec\r\n", "+OK", "+QUEUED", "+QUEUED", "*2\r\n:-2\r\n_")
		other.expect("set d 1\r\n", "+OK")
		w.hears("", "d")
		end("")
		w.gets("get d\r\nclient tracking off\r\nclient tracking on optin\r\n", "$1\r\n1", "+OK", "+OK")
		w.gets("get x\r\nclient caching yes\r\nget e\r\nget x\r\nclient caching yes\r\nmulti\r\nget g\r\nexec\r\n",
			"_", "+OK", "_", "_", "+OK", "+OK", "+QUEUED", "*1\r\n_")
		other.expect("set x 3\r\nset e 3\r\nset g 3\r\n", "+OK", "+OK", "+OK")
		w.hears("x", "e", "g")
		w.gets("client tracking off\r\nclient tracking on optout\r\nclient caching no\r\nget x\r\nget e\r\n", "+OK", "+OK", "+OK", "$1\r\n3", "$1\r\n3")
		other.expect("set x 3\r\nset e 3\r\n", "+OK", "+OK")
		w.hears("x", "e")
		end("x")
		checkTrackedExpiry(w, other)
	})
}

// checkTrackedExpiry: a client is notified when a key that it has read expires.
func checkTrackedExpiry(w, other *wire) {
	const key = "\xffshort"
	w.gets("get "+key+"\r\n", "_")
	other.expect("set "+key+" 1 px 250\r\n", "+OK")
	w.hears("", key)
	w.gets("get "+key+"\r\n", "$1\r\n1")
	w.hears("", key)
}

// TestBroadcast: with BCAST, a client is notified of all keys with its prefixes.
func TestBroadcast(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		store := node(t)
		s := serve(t, redis.Config{Store: store, Databases: map[int]string{0: "redis", 1: "one"}})
		other := dial(t, s.Addr().String())
		w := tracker(t, s.Addr().String(), "bcast prefix user: prefix \xff")
		other.expect("set other 1\r\nset user:1 1\r\n", "+OK", "+OK")
		w.expect("", changed("user:1"))
		other.expect("set \xff\xfe 1\r\n", "+OK")
		w.expect("", changed("\xff\xfe"))
		w.expect("client tracking on bcast prefix user\r\n", "-ERR Prefix 'user' overlaps with an existing prefix 'user:'. Prefixes for a single client must not overlap.")
		awaitFeed(t, s.Addr().String(), 1)
		w.expect("select 1\r\n", "+OK")
		other.expect("select 1\r\nset user:2 1\r\n", "+OK", "+OK")
		w.expect("", changed("user:2"))
		w.expect("client tracking off\r\n", "+OK")
		other.expect("set user:2 1\r\n", "+OK")
		w.expect("ping\r\n", "+PONG")
	})
}

// No cache keeps an old value, however reads and changes interleave. Each round changes all keys twice, so that the
// second change meets clients that read again because of the first.
func TestCachesAreInvalidated(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		store := node(t)
		const (
			keys    = 20
			clients = 4
			rounds  = 100
			latest  = time.Minute
		)
		ctx, stop := context.WithCancel(t.Context())
		var reading sync.WaitGroup
		defer reading.Wait()
		defer stop()
		all := make([]*cache, clients)
		for i := range all {
			w := tracker(t, serve(t, redis.Config{Store: store}).Addr().String(), []string{"", "bcast"}[i%2])
			all[i] = &cache{w: w, values: make(map[string]string)}
			reading.Go(func() {
				for ctx.Err() == nil {
					all[i].get(fmt.Sprint("key", rand.IntN(keys)))
				}
			})
		}
		writer := dial(t, serve(t, redis.Config{Store: store}).Addr().String())
		for round := range 2 * rounds {
			var sent strings.Builder
			for i := range keys {
				fmt.Fprintf(&sent, "set key%d %d\r\n", i, round)
			}
			writer.expect(sent.String(), slices.Repeat([]string{"+OK"}, keys)...)
			if round%2 == 0 {
				time.Sleep(rand.N(3 * time.Millisecond))
				continue
			}
			testkit.EventuallyWithin(t, latest, func() string {
				for i, c := range all {
					if old := c.other(strconv.Itoa(round)); old != "" {
						return fmt.Sprintf("round %d: client %d still has %s", round, i, old)
					}
				}
				return ""
			})
		}
	})
}

// cache is a client that caches what it has read until it is told to drop it.
type cache struct {
	w *wire

	mu     sync.Mutex
	values map[string]string // replies by key
}

// other returns a key with a different value in the cache; "" if there is none.
func (c *cache) other(value string) string {
	c.mu.Lock()
	defer c.mu.Unlock()
	for key, answer := range c.values {
		if answer != fmt.Sprintf("$%d\r\n%s\r\n", len(value), value) {
			return fmt.Sprintf("%q: %q", key, answer)
		}
	}
	return ""
}

// get reads a key that is not in the cache, or whatever has already arrived.
func (c *cache) get(key string) {
	c.mu.Lock()
	_, has := c.values[key]
	c.mu.Unlock()
	if !has {
		c.w.send("get " + key + "\r\n")
	}
	for {
		if has {
			testkit.Must(c.w.t, c.w.SetReadDeadline(time.Now().Add(time.Millisecond)))
			_, err := c.w.in.Peek(1)
			testkit.Must(c.w.t, c.w.SetReadDeadline(time.Now().Add(time.Minute)))
			if err != nil {
				return
			}
		}
		if !c.take(key, c.w.answer()) {
			return
		}
	}
}

// take stores a value, or drops what a message invalidates. It returns false after a value.
func (c *cache) take(key, answer string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if answer[0] != '>' {
		c.values[key] = answer
		return false
	}
	for key := range c.values {
		if strings.Contains(answer, "\r\n"+key+"\r\n") || strings.HasSuffix(answer, "_\r\n") {
			delete(c.values, key)
		}
	}
	return true
}

func told(events ...kv.Event) watch.ShardEvents {
	return watch.ShardEvents{Shard: 1, Shards: 1, Events: events}
}

func set(key string) kv.Event { return kv.Event{Kind: kv.EventSet, Key: key} }

// TestMissedChanges: clients that may have missed a change are told to drop everything.
func TestMissedChanges(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		m := newMemoryStore()
		m.reports = make(chan watch.ShardEvents)
		s := serve(t, redis.Config{Store: m.store(), TrackedBytes: 2000})
		w := tracker(t, s.Addr().String(), "")
		w.expect("get a\r\n", "_")
		m.reports <- watch.ShardEvents{Shard: 1, Shards: 1, Missed: true}
		w.expect("", dropAll)
		m.reports <- told(set("a")) // it has not been read again
		m.reports <- told()         // waits until the feed has handled it
		w.expect("get a\r\n", "_")
		m.reports <- watch.ShardEvents{} // the bucket was deleted
		w.expect("", dropAll, dropAll)
		w.expect("get a\r\n", "_")
		m.reports <- told(set("a"))
		w.expect("", changed("a"))
		// If there is no room for another key, an earlier one is evicted.
		dropped := 0
		for i := range 100 {
			w.send(fmt.Sprintf("get %d\r\n", i))
			w.answer()
			if i >= 2000/(128+16+2) {
				if m := w.answer(); m[0] != '>' {
					t.Fatalf("got %q, want a key to drop", m)
				}
				dropped++
			}
		}
		if dropped < 50 {
			t.Errorf("%d of 100 keys were dropped", dropped)
		}
	})
}

// TestTrackingWhileShardsSplit: a new shard's changes are reported, too.
func TestTrackingWhileShardsSplit(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		m := newMemoryStore()
		m.reports = make(chan watch.ShardEvents)
		s := serve(t, redis.Config{Store: m.store()})
		w := tracker(t, s.Addr().String(), "")
		w.expect("get a\r\nget b\r\n", "_", "_")
		for shard, key := range []string{"a", "b"} {
			m.reports <- watch.ShardEvents{Shard: sharding.Shard(shard + 1), Shards: 2, Events: []kv.Event{set(key)}}
			w.expect("", changed(key))
		}
	})
}

// TestTrackingRights: a client that may no longer read a bucket is disconnected instead of being notified.
func TestTrackingRights(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		m := newMemoryStore()
		m.reports = make(chan watch.ShardEvents)
		var strangers anonymous
		strangers.state.Store(1)
		s := serve(t, redis.Config{Store: m.store(), Anonymous: &strangers, Authenticate: func(context.Context, string, string) (redis.Access, error) {
			return access{kv.Grants{{Role: kv.RoleRead, Bucket: "other"}}}, nil
		}})
		w := tracker(t, s.Addr().String(), "")
		w.expect("get a\r\n", "_")
		listener := dial(t, s.Addr().String())
		listener.expect("subscribe __keyevent@0__:set\r\n", "*3\r\n$9\r\nsubscribe\r\n$18\r\n__keyevent@0__:set\r\n:1")
		strangers.state.Store(2)
		m.reports <- told(set("a"))
		w.ended()
		listener.ended()
		w = dial(t, s.Addr().String())
		w.send("hello 3 auth me secret\r\n")
		w.answer()
		const refused = "-NOPERM role read for redis is missing"
		w.expect("client tracking on bcast\r\nsubscribe __keyevent@0__:set\r\npsubscribe *\r\n", refused, refused, refused)
		w.expect("client tracking on\r\nget a\r\n", "+OK", refused)
	})
}
