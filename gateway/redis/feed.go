package redis

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/coordinator/watch"
	"github.com/manykv/manykv/internal/bucketid"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

const (
	// idleFeedTime is how long a feed without clients keeps running, so that it is ready when a client returns.
	idleFeedTime = 30 * time.Second
	// feedPause is the pause after a failure, and between checks for a bucket that does not exist yet.
	feedPause = time.Second
	// maxShardSilence is how long a shard may be silent before clients are told to drop their caches, and how often that
	// repeats. Shards without changes report every 5 s.
	maxShardSilence = 10 * time.Second
	// readyWait is how long a client that tracks keys waits for the feed. It can proceed without, but will be told to
	// drop everything later. It is also how long a feed that watches only some shards waits for the rest before
	// clients can subscribe, because they are disconnected when another shard is reached later.
	readyWait = time.Second
)

// feed watches the changes of a database for all clients of this node that want notifications.
type feed struct {
	s       *Server
	db      int
	bucket  string
	stop    context.CancelFunc
	created wait.Flag // this node has created the bucket
	clients int       // guarded by feeds.mu

	mu          sync.Mutex // guards the fields below; locked before a client's outbox
	lastReport  map[sharding.Shard]time.Time
	complete    bool          // all shards are watched
	ready       chan struct{} // closed while complete is set
	partly      chan struct{} // closed readyWait after the first shard was reached
	lastDrop    time.Time     // when the feed started, or last told clients to drop everything
	caches      caches
	subscribers listeners
}

// feeds has the feeds of a server, by database.
type feeds struct {
	mu sync.Mutex
	by map[int]*feed
}

// joinFeed registers the connection as a client of a database's feed, and returns the feed.
func (c *conn) joinFeed(db int) *feed {
	if f := c.feeds[db]; f != nil {
		return f
	}
	if len(c.feeds) == 0 {
		c.feeds, c.listens = make(map[int]*feed), true
		c.box.use(c.reader())
	}
	all := &c.s.feeds
	all.mu.Lock()
	defer all.mu.Unlock()
	f := all.by[db]
	if f == nil {
		f = newFeed(c.s, db)
		all.by[db] = f
	}
	f.clients++
	c.feeds[db] = f
	return f
}

// leaveFeeds ends all notifications of the connection.
func (c *conn) leaveFeeds() {
	for _, f := range c.feeds {
		f.leave(c)
	}
	c.feeds = nil
	c.caching = caching{}
	c.subs = subscriptions{}
	c.answerMessages()
}

// leaveUnusedFeeds calls leaveFeeds unless the client tracks keys or has subscriptions.
func (c *conn) leaveUnusedFeeds() {
	if c.subs.count() == 0 && !c.caching.on {
		c.leaveFeeds()
	}
}

// leave removes a client. A feed without clients ends after idleFeedTime.
func (f *feed) leave(c *conn) {
	f.mu.Lock()
	f.caches.leave(c)
	f.subscribers.leave(c)
	f.mu.Unlock()
	all := &f.s.feeds
	all.mu.Lock()
	defer all.mu.Unlock()
	f.clients--
	if f.clients == 0 {
		time.AfterFunc(idleFeedTime, f.end)
	}
}

// end ends a feed if it has no clients.
func (f *feed) end() {
	all := &f.s.feeds
	all.mu.Lock()
	defer all.mu.Unlock()
	if f.clients == 0 && all.by[f.db] == f {
		delete(all.by, f.db)
		f.stop()
	}
}

func newFeed(s *Server, db int) *feed {
	f := &feed{s: s, db: db, bucket: s.cfg.Databases[db], created: wait.NewFlag(), ready: make(chan struct{}), partly: make(chan struct{}), lastDrop: time.Now()}
	f.caches = caches{of: f, prefixes: make(map[string]map[*conn]struct{})}
	f.subscribers = listeners{of: f, by: [2]map[string]map[*conn]bool{{}, {}}}
	ctx, stop := context.WithCancel(s.ctx)
	f.stop = stop
	s.running.Go(func() { f.run(ctx) })
	s.running.Go(func() {
		for range wait.Every(ctx, maxShardSilence/10) {
			f.checkSilence()
		}
	})
	return f
}

// run watches the bucket. If the bucket is deleted, it watches the next one with the same name.
func (f *feed) run(ctx context.Context) {
	for {
		id, after, err := f.find(ctx)
		if err == nil {
			err = f.report(ctx, id, after)
		}
		if ctx.Err() != nil {
			return
		}
		f.s.cfg.Logger.Debug("restarting a feed of changes for Redis clients", "bucket", f.bucket, "because", err)
		f.restart()
		if !wait.For(ctx, feedPause) {
			return
		}
	}
}

// report passes on the changes of a bucket and of those that replace it, and returns why it cannot continue.
func (f *feed) report(ctx context.Context, handle uint64, after []coordinator.WatchPart) error {
	changes := f.s.cfg.Store.Changes
	for {
		if after != nil && bucketid.Generation(handle) > bucketid.FirstGeneration { // its pairs have come without events
			f.mu.Lock()
			f.dropCaches()
			f.subscribers.disconnect()
			f.mu.Unlock()
		}
		err := changes.Follow(ctx, handle, after, f.tell)
		if !errors.Is(err, kv.ErrNoSuchStore) {
			return err
		}
		// This comes before the lookup, which waits for the switch, so that it usually precedes all writes to the new contents.
		if after, err = changes.Positions(ctx); err != nil {
			return err
		}
		if handle, err = f.s.names.Follow(ctx, kv.Linearizable, f.bucket, handle); err != nil {
			return err
		}
		if recreated := bucketid.Generation(handle) <= bucketid.FirstGeneration; recreated || !f.isComplete() {
			f.restart()
			after = nil
		}
	}
}

func (f *feed) isComplete() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.complete
}

// find waits until the bucket exists, and returns its id and the positions where its changes begin; nil if it existed
// before.
func (f *feed) find(ctx context.Context) (id uint64, after []coordinator.WatchPart, err error) {
	var now []coordinator.WatchPart
	for pause := time.Duration(0); ; pause = feedPause {
		if id, err = f.s.openBucket(ctx, f.db); !errors.Is(err, kv.ErrNoSuchStore) {
			return id, after, err
		}
		for _, p := range now { // the bucket did not exist at these positions, so there is nothing to report up to them
			if p.After != coordinator.FromNow {
				f.tell(watch.ShardEvents{Shard: p.Shard, Shards: len(now), Missed: after == nil})
			}
		}
		after = now
		select {
		case <-time.After(pause):
		case <-f.created:
		case <-ctx.Done():
			return 0, nil, context.Cause(ctx)
		}
		if now, err = f.s.cfg.Store.Changes.Positions(ctx); err != nil {
			return 0, nil, err
		}
	}
}

// created makes the feed of a database, if there is one, look for the new bucket immediately.
func (all *feeds) created(db int) {
	all.mu.Lock()
	defer all.mu.Unlock()
	if f := all.by[db]; f != nil {
		f.created.Raise()
	}
}

// checkSilence tells clients to drop their caches while a shard is silent.
func (f *feed) checkSilence() {
	f.mu.Lock()
	defer f.mu.Unlock()
	silent := !f.complete
	for _, heard := range f.lastReport {
		silent = silent || time.Since(heard) > maxShardSilence
	}
	if silent && time.Since(f.lastDrop) > maxShardSilence {
		f.dropCaches()
	}
}

// await waits until the feed reports all changes, except those of shards that stay unavailable. It returns false if
// ctx ends first.
func (f *feed) await(ctx context.Context) bool {
	f.mu.Lock()
	ready, partly := f.ready, f.partly
	f.mu.Unlock()
	select {
	case <-ready:
		return true
	case <-partly:
		return true
	case <-ctx.Done():
		return false
	}
}

// tell processes a report from a shard.
func (f *feed) tell(n watch.ShardEvents) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if n.Missed {
		f.dropCaches()
		f.subscribers.disconnect()
	}
	if f.lastReport == nil {
		f.lastReport = make(map[sharding.Shard]time.Time)
		partly := f.partly
		time.AfterFunc(readyWait, func() { close(partly) })
	}
	f.lastReport[n.Shard] = time.Now()
	if !f.complete && len(f.lastReport) == n.Shards { // it stays complete when a shard splits
		f.complete = true
		close(f.ready)
	}
	if len(n.Events) > 0 {
		f.caches.invalidate(n.Events)
		f.subscribers.publish(n.Events)
	}
}

// restart resets the feed, because it will miss changes until it watches all shards again.
func (f *feed) restart() {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.complete {
		f.complete, f.ready = false, make(chan struct{})
	}
	if f.lastReport != nil {
		f.lastReport, f.partly = nil, make(chan struct{})
		f.dropCaches()
		f.subscribers.disconnect()
	}
}

// dropCaches tells all clients to drop their caches.
func (f *feed) dropCaches() {
	f.lastDrop = time.Now()
	f.caches.drop()
}
