package interop

import (
	"context"
	"fmt"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/rueidis"
)

const (
	cacheKeys = 30
	// oldest is how long a cache may have a value after another was written: as long as clients are not told
	// to drop everything, though some shard cannot be reached.
	oldest = 15 * time.Second
)

// written is when each value of the keys was replaced: value n of a key by the write n+1.
type written struct {
	mu sync.Mutex
	at [cacheKeys][]time.Time
}

func (w *written) next(key int) int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.at[key])
}

func (w *written) done(key int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.at[key] = append(w.at[key], time.Now())
}

// age returns for how long a value has been replaced.
func (w *written) age(key, value int) time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	if value+1 >= len(w.at[key]) {
		return 0
	}
	return time.Since(w.at[key][value+1])
}

// checkCaches has caches of rueidis at two nodes follow all changes, while the leader is
// killed, and then one of theirs.
func checkCaches(t *testing.T, c *cluster) {
	var w written
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	writer := goRedis{}.open(t, endpoint{addr: c.addr(follower)}, redis.Options{})
	defer func() { must(t, writer.Close()) }()
	write := func(key int) error {
		err := writer.Set(t.Context(), cacheKey(key), w.next(key), 0).Err()
		w.done(key)
		return err
	}
	for key := range cacheKeys {
		must(t, write(key))
	}
	var all sync.WaitGroup
	caches := make([]*cached, 2)
	for i, node := range []int{follower, 2} {
		r, err := rueidis.NewClient(rueidis.ClientOption{InitAddress: []string{c.addr(node)}})
		must(t, err)
		defer r.Close()
		caches[i] = &cached{Client: r}
		some, err := rueidis.MGetCache(r, t.Context(), time.Hour, []string{cacheKey(0), cacheKey(1), cacheKey(2), cacheKey(3)})
		must(t, err)
		equal(t, "several keys", len(some), 4)
		hash := fmt.Sprint("rueidis:hash:", node)
		must(t, r.Do(ctx, r.B().Hset().Key(hash).FieldValue().FieldValue("a", "ä").FieldValue("b", "2").Build()).Error())
		fields, err := r.DoCache(ctx, r.B().Hgetall().Key(hash).Cache(), time.Hour).AsStrMap()
		must(t, err)
		equal(t, "hgetall", fmt.Sprint(fields), "map[a:ä b:2]")
		all.Go(func() {
			for n := 0; ctx.Err() == nil; n++ {
				caches[i].look(t, &w, n%cacheKeys)
				time.Sleep(100 * time.Microsecond)
			}
		})
	}
	all.Go(func() {
		for n := 0; ctx.Err() == nil; n++ {
			if err := write(n * 7 % cacheKeys); err != nil {
				t.Error(err)
				return
			}
			time.Sleep(10 * time.Millisecond)
		}
	})
	for _, node := range []int{1, 2} {
		time.Sleep(2 * time.Second)
		c.kill(node)
		time.Sleep(2 * time.Second)
		c.restart(node)
	}
	stop()
	all.Wait()
	for i, of := range caches {
		t.Logf("cache %d: %d of %d reads were from the cache, %d failed; the oldest value had been replaced for %v", i+1, of.hits, of.reads, of.failed, of.oldest)
		if of.hits < of.reads/2 || of.reads < 1000 {
			t.Errorf("cache %d was hardly used", i+1)
		}
		c.await("all values are the newest", func() error {
			for key := range cacheKeys {
				if got, _ := of.get(t.Context(), key); got != w.next(key)-1 {
					return fmt.Errorf("cache %d has %d of key %d, the newest is %d", i+1, got, key, w.next(key)-1)
				}
			}
			return nil
		})
	}
}

func cacheKey(i int) string { return "cache:" + strconv.Itoa(i) }

// cached is a client of rueidis, which caches by default.
type cached struct {
	rueidis.Client
	reads, hits, failed int
	oldest              time.Duration
}

// get returns the value of a key; -1 if there is none.
func (c *cached) get(ctx context.Context, key int) (value int, hit bool) {
	got := c.DoCache(ctx, c.B().Get().Key(cacheKey(key)).Cache(), time.Hour)
	n, err := got.AsInt64()
	if err != nil {
		return -1, false
	}
	return int(n), got.IsCacheHit()
}

// look reads a key, and fails if the value was replaced long ago.
func (c *cached) look(t *testing.T, w *written, key int) {
	value, hit := c.get(t.Context(), key)
	c.reads++
	switch {
	case value < 0:
		c.failed++
		time.Sleep(10 * time.Millisecond)
		return
	case hit:
		c.hits++
	}
	age := w.age(key, value)
	c.oldest = max(c.oldest, age)
	if age > oldest {
		t.Errorf("key %d has the value %d, which was replaced %v ago", key, value, age)
	}
}
