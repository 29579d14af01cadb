package workload

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/kv"
)

// Watching has callers write chains of values, each of which names the version that it replaced. Watchers must see
// every link of every chain, in order, unless they are notified that they missed some. Another caller writes one key
// many times at once, and nobody may see two of its values with the same version.
type Watching struct {
	Access
	Writers  int
	Watchers int

	written, seen, resets atomic.Int64
	copies                []*chains // what each watcher has seen
	versions              versions
}

const (
	// chainPace is how often a writer adds a link.
	chainPace = 15 * time.Millisecond
	// watchTime is how long a watcher uses a client, on average, before it continues with another.
	watchTime = 4 * time.Second
)

// chains holds what a watcher has seen: the newest version of each key.
type chains struct {
	newest    map[string]uint64
	resetting bool // between kv.EventReset and kv.EventReady
	versions  *versions
}

func (w *Watching) newChains() *chains {
	return &chains{newest: make(map[string]uint64), versions: &w.versions}
}

var errGap = errors.New("a change is missing")

// take records an event. It must repeat an earlier one, or follow the newest.
func (c *chains) take(e *client.Event) error {
	switch e.Kind {
	case kv.EventReset:
		c.newest, c.resetting = make(map[string]uint64), true
		return nil
	case kv.EventReady:
		c.resetting = false
		return nil
	case kv.EventDelete:
		return fmt.Errorf("key %s is deleted, although nothing deletes keys", e.Key)
	}
	if e.Key == contendedKey {
		c.newest[e.Key] = max(c.newest[e.Key], e.Version)
		return c.versions.saw(e.Version, e.Value)
	}
	before, err := strconv.ParseUint(string(e.Value), 10, 64)
	last := c.newest[e.Key]
	switch {
	case err != nil:
		return fmt.Errorf("key %s has value %q, which was never written", e.Key, e.Value)
	case e.Version <= last: // a repeated event
		return nil
	case before != last && !c.resetting:
		return fmt.Errorf("%w: key %s has version %d after %d, and the watcher saw %d last", errGap, e.Key, e.Version, before, last)
	}
	c.newest[e.Key] = e.Version
	return nil
}

// Run writes and watches until running ends.
func (w *Watching) Run(ctx, running context.Context) error {
	for range w.Watchers {
		w.copies = append(w.copies, w.newChains())
	}
	return w.each(ctx, w.Writers+w.Watchers+1, func(ctx context.Context, c *caller, i int) error {
		switch {
		case i < w.Writers:
			return w.write(ctx, running, c, i)
		case i < w.Writers+w.Watchers:
			return w.watch(ctx, running, c, w.copies[i-w.Writers])
		default:
			return w.versions.contend(ctx, running, c)
		}
	})
}

// write adds links to a chain, and starts another one after a write of unknown outcome.
func (w *Watching) write(ctx, running context.Context, c *caller, id int) error {
	version := uint64(0)
	key := ""
	n := 0
	return c.repeat(ctx, running, chainPace, func() error {
		if version == 0 {
			key = fmt.Sprintf("w%d-%d", id, n)
			n++
		}
		err := c.call(ctx, func(ctx context.Context, b *client.Bucket) (err error) {
			version, err = b.CompareAndSwap(ctx, key, version, strconv.AppendUint(nil, version, 10))
			return err
		})
		if err == nil {
			w.written.Add(1)
			return nil
		}
		version = 0
		if errors.Is(err, kv.ErrConflict) { // the conflict is with its own write of unknown outcome
			return nil
		}
		return err
	})
}

// watch reads all chains, with one client after the other.
func (w *Watching) watch(ctx, running context.Context, c *caller, copied *chains) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(running, cancel)()
	token := ""
	for ctx.Err() == nil {
		err := c.callWithin(ctx, time.Duration(c.rand.Int64N(int64(2*watchTime))), true, func(ctx context.Context, b *client.Bucket) (err error) {
			token, err = w.watchFrom(ctx, b, copied, token)
			return err
		})
		if err != nil && !tolerated(err) && !errors.Is(err, context.Canceled) {
			return fmt.Errorf("watching via %s: %w", c.route.Name, err)
		}
	}
	return nil
}

// watchFrom watches until ctx ends, and returns the token to continue from.
func (w *Watching) watchFrom(ctx context.Context, b *client.Bucket, copied *chains, token string) (string, error) {
	for e, err := range b.Watch(ctx, client.WatchOptions{From: token, Present: token == ""}) {
		if err != nil {
			return token, err
		}
		if err := copied.take(&e); err != nil {
			return token, err
		}
		token = e.Token()
		if e.Kind == kv.EventReset {
			w.resets.Add(1)
		}
		w.seen.Add(1)
	}
	return token, nil
}

// Judge compares the watchers' copies with the bucket, as a new watch and a list show it.
func (w *Watching) Judge(ctx context.Context, route Route) error {
	keys, next, err := route.Bucket.ListKeys(ctx, 0)
	if err != nil || next != 0 {
		return fmt.Errorf("%d keys, and more from %d on: %w", len(keys), next, err)
	}
	fresh := w.newChains()
	for e, err := range route.Bucket.Watch(ctx, client.WatchOptions{Present: true}) {
		if err == nil {
			err = fresh.take(&e)
		}
		if err != nil {
			return err
		}
		if e.Kind == kv.EventReady {
			break
		}
	}
	if len(fresh.newest) != len(keys) {
		return fmt.Errorf("a new watch shows %d keys, there are %d", len(fresh.newest), len(keys))
	}
	for _, copied := range w.copies {
		for key, version := range copied.newest {
			if now := fresh.newest[key]; now < version {
				return fmt.Errorf("%w: key %s has version %d, a watcher saw %d", errStale, key, now, version)
			}
		}
	}
	return nil
}

// Done returns the number of links written and events seen.
func (w *Watching) Done() int { return int(w.written.Load() + w.seen.Load()) }

func (w *Watching) String() string {
	return fmt.Sprintf("watching: %d watchers saw %d events of %d changes without a gap, and were notified %d times that they missed some",
		w.Watchers, w.seen.Load(), w.written.Load(), w.resets.Load())
}

const (
	// contendedKey is the key of the task watching that many calls write at once.
	contendedKey = "contended"
	// contenders is the number of these calls: enough for some of them to share a request and a log entry.
	contenders = 5
	// contendPace is how often they start.
	contendPace = 200 * time.Millisecond
)

var errSharedVersion = errors.New("two values have the same version")

// versions has the value that readers and watchers saw for each version of contendedKey. It is safe for concurrent
// use.
type versions struct{ values sync.Map }

// saw records a value. It returns an error if anyone saw another value with that version.
func (v *versions) saw(version uint64, value []byte) error {
	if first, _ := v.values.LoadOrStore(version, string(value)); first != string(value) {
		return fmt.Errorf("%w: key %s has %q and %q with version %d", errSharedVersion, contendedKey, first, value, version)
	}
	return nil
}

// contend writes contendedKey several times in one log entry, and reads it, until running ends.
func (v *versions) contend(ctx, running context.Context, c *caller) error {
	written := 0
	return c.repeat(ctx, running, contendPace, func() error {
		return c.call(ctx, func(ctx context.Context, b *client.Bucket) error {
			var all errgroup.Group
			for i := range contenders {
				batch := make([]kv.Pair, 1+i%2) // some name the key twice
				for n := range batch {
					written++
					batch[n] = kv.Pair{Key: contendedKey, Value: fmt.Append(nil, written)}
				}
				all.Go(func() error { return b.SetMany(ctx, batch) })
			}
			if err := all.Wait(); err != nil {
				return err
			}
			value, version, _, err := b.GetVersion(ctx, contendedKey)
			if err != nil {
				return err
			}
			return v.saw(version, value)
		})
	})
}
