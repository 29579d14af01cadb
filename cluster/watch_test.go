package cluster

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/virtual"
	"github.com/manykv/manykv/kv"
)

// copied is a copy of a bucket's pairs, maintained by a watch.
type copied struct {
	mu     sync.Mutex
	pairs  map[string]string
	resets int
	err    error
}

func (c *copied) take(e *client.Event) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch e.Kind {
	case kv.EventReset:
		c.pairs = make(map[string]string)
		c.resets++
	case kv.EventSet:
		c.pairs[e.Key] = string(e.Value)
	case kv.EventDelete:
		delete(c.pairs, e.Key)
	}
}

// follow updates the copy until ctx ends.
func (c *copied) follow(ctx context.Context, b *client.Bucket, o client.WatchOptions) (token string) {
	for e, err := range b.Watch(ctx, o) {
		if err != nil {
			c.mu.Lock()
			c.err = err
			c.mu.Unlock()
			return token
		}
		c.take(&e)
		token = e.Token()
	}
	return token
}

func (c *copied) is(want map[string]string) string {
	c.mu.Lock()
	defer c.mu.Unlock()
	if maps.Equal(c.pairs, want) {
		return ""
	}
	return fmt.Sprintf("the copy has %d pairs, want %d (%d resets, %v)", len(c.pairs), len(want), c.resets, c.err)
}

// TestWatch checks that copies maintained by watches match the bucket while leaders change and
// nodes restart.
func TestWatch(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		c := startCluster(t, 3)
		cl := c.Client(c.ClientConfig())
		b := bucket(t, cl, "files")
		want := make(map[string]string)
		write := func(round string, n int) {
			t.Helper()
			pairs := somePairs(n, round)
			testkit.Must(t, b.SetMany(t.Context(), pairs))
			for _, p := range pairs {
				want[p.Key] = string(p.Value)
			}
			testkit.Must(t, b.Delete(t.Context(), pairs[0].Key))
			delete(want, pairs[0].Key)
		}
		write("before", 50)
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		var all sync.WaitGroup
		defer all.Wait()
		defer stop()
		copies := map[string]*copied{"routed": {}, "through": {}}
		views := map[string]*client.Bucket{"routed": b, "through": c.through(0, "files")}
		for name, of := range copies {
			all.Go(func() { of.follow(ctx, views[name], client.WatchOptions{Present: true}) })
		}
		same := func(when string) {
			t.Helper()
			for name, of := range copies {
				testkit.Eventually(t, func() string {
					if wrong := of.is(want); wrong != "" {
						return when + ", " + name + ": " + wrong
					}
					return ""
				})
			}
		}
		same("at first")
		write("while watched", 100)
		same("after writes")
		for s := range c.Nodes[0].replicaSet() {
			for _, n := range c.Nodes {
				if r := n.replica(s); r != nil && r.Data() != nil && r.Leads() {
					_ = r.HandOver(t.Context(), "")
					break
				}
			}
		}
		write("after elections", 120)
		same("after elections")
		for name, of := range copies {
			if of.resets != 1 {
				t.Errorf("%s: %d resets, want the first only", name, of.resets)
			}
		}
		c.Stop(2)
		write("a node is down", 130)
		c.Start(2)
		write("and back", 140)
		same("after a restart")
		testkit.Must(t, cl.DeleteBucket(t.Context(), "files"))
		for name, of := range copies {
			testkit.Eventually(t, func() string {
				of.mu.Lock()
				defer of.mu.Unlock()
				if !errors.Is(of.err, kv.ErrNoSuchStore) {
					return fmt.Sprintf("%s: after the bucket was deleted the watch ends with %v", name, of.err)
				}
				return ""
			})
		}
	})
}

// TestWatchGoesOn resumes a watch after an event of another watch. Both report only keys with their prefix.
func TestWatchGoesOn(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		c := startCluster(t, 1)
		b := bucket(t, c.Client(c.ClientConfig()), "files")
		var token string
		write := func(numbers ...int) {
			for _, i := range numbers {
				testkit.Must(t, b.Set(t.Context(), fmt.Sprintf("a/%d", i), []byte("x")))
				testkit.Must(t, b.Set(t.Context(), fmt.Sprintf("b/%d", i), []byte("x")))
			}
		}
		seen := make(map[string]bool)
		see := func(key string) {
			if !strings.HasPrefix(key, "a/") {
				t.Fatalf("a watch of the prefix a/ reported %q", key)
			}
			seen[key] = true
		}
		for e, err := range b.Watch(t.Context(), client.WatchOptions{Prefix: "a/", Present: true}) {
			testkit.Must(t, err)
			if e.Kind == kv.EventReady {
				write(0, 1, 2)
			}
			if e.Kind == kv.EventSet {
				see(e.Key)
				token = e.Token()
			}
			if len(seen) == 3 {
				break
			}
		}
		write(3, 4) // only now: keys of different shards are reported in any order
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		for e, err := range b.Watch(ctx, client.WatchOptions{Prefix: "a/", From: token}) {
			testkit.Must(t, err)
			if e.Kind == kv.EventSet {
				see(e.Key)
			}
			if seen["a/3"] && seen["a/4"] {
				break
			}
		}
		for _, err := range b.Watch(ctx, client.WatchOptions{From: "nonsense"}) {
			if !errors.Is(err, kv.ErrInvalid) {
				t.Errorf("a token that is none: %v", err)
			}
		}
	})
}
