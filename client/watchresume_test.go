package client_test

import (
	"context"
	"fmt"
	"maps"
	"testing"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
)

// consumer keeps a copy of a bucket, with a new watch after every few events.
type consumer struct {
	t       *testing.T
	b       *client.Bucket
	options client.WatchOptions
	copied  map[string]bool
	events  int
	ready   bool
}

// runUntil fails if the consumer needs more than maxEvents in total.
func (c *consumer) runUntil(maxEvents int, done func() bool) {
	c.t.Helper()
	const eventsPerRun = 3
	ctx, cancel := context.WithTimeout(c.t.Context(), long)
	defer cancel()
	for !done() {
		for e, err := range c.b.Watch(ctx, c.options) {
			testkit.Must(c.t, err)
			c.take(&e)
			if c.events > maxEvents {
				c.t.Fatalf("the copy has %d keys after more than %d events", len(c.copied), maxEvents)
			}
			if c.events%eventsPerRun == 0 || done() {
				break
			}
		}
	}
}

func (c *consumer) take(e *client.Event) {
	switch e.Kind {
	case kv.EventReset:
		c.copied = make(map[string]bool)
	case kv.EventSet:
		c.copied[e.Key] = true
	case kv.EventDelete:
		delete(c.copied, e.Key)
	case kv.EventReady:
		c.ready = true
	}
	c.options.From = e.Token()
	c.events++
}

// A consumer that stops within a page of existing pairs, or within a log entry, gets each event once.
func TestEveryTokenAdvances(t *testing.T) {
	const n = 50
	for name, c := range map[string]struct {
		bucket kv.BucketOptions
		watch  client.WatchOptions
	}{
		"values": {},
		"keys":   {kv.BucketOptions{HashTags: true}, client.WatchOptions{KeysOnly: true}},
		"sorted": {kv.BucketOptions{Ordered: true}, client.WatchOptions{Prefix: "{k}"}},
	} {
		t.Run(name, func(t *testing.T) {
			withReloader(t, 1, func(t *testing.T, r *reloader) {
				ctx := t.Context()
				b := must(r.c.EnsureBucket(ctx, r.keptName(), c.bucket))
				want := make(map[string]bool)
				set := func(from int) (keys []string) {
					var pairs []kv.Pair
					for i := range n {
						key := fmt.Sprint("{k}", from+i)
						keys, pairs, want[key] = append(keys, key), append(pairs, kv.Pair{Key: key, Value: []byte("v")}), true
					}
					testkit.Must(t, b.SetMany(ctx, pairs))
					return keys
				}
				first := set(0)
				c.watch.Present = true
				one := &consumer{t: t, b: b, options: c.watch}
				one.runUntil(n+2, func() bool { return one.ready })
				expectEqual(t, "the number of existing pairs", len(one.copied), n)

				two := &consumer{t: t, b: b, options: c.watch}
				two.runUntil(n/2, func() bool { return two.events == n/2 })
				second := set(n)
				testkit.Must(t, b.DeleteMany(ctx, first))
				for _, key := range first {
					delete(want, key)
				}
				one.runUntil(n+2+2*n, func() bool { return maps.Equal(one.copied, want) })
				// Changes during the listing are not lost either. The new pairs may also be listed.
				two.runUntil(n+2+2*n+len(second), func() bool { return two.ready && maps.Equal(two.copied, want) })
			})
		})
	}
}
