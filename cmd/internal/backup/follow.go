package backup

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/errgroup"
	"golang.org/x/time/rate"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/internal/wait"
)

const (
	// DefaultInterval is how often a backup process writes a segment.
	DefaultInterval = 5 * time.Second

	// fullSegmentBytes is the size at which a segment is written early.
	fullSegmentBytes = 32 << 20
	// maxSegmentBytes is the size at which the backup process stops reading, because the previous
	// segment is still being written.
	maxSegmentBytes = 64 << 20
	// segmentCost is the work of opening a segment, in bytes that could be restored meanwhile.
	segmentCost = 64 << 10
	// A base begins with a segment, so one that is urgent ends the open segment within
	// urgencyPause. After maxEarlySegments in a row, that happens once in an interval, in case the
	// gaps never stop.
	urgencyPause     = 250 * time.Millisecond
	maxEarlySegments = 3
	// lastSegmentTimeout is how long a backup process that stops tries to write what it has read.
	lastSegmentTimeout = 10 * time.Second
)

// FollowOptions are the options of a continuous backup.
type FollowOptions struct {
	Interval time.Duration         // how often changes are written; default DefaultInterval
	KeepFor  time.Duration         // for how long moments stay restorable; 0: forever
	Metrics  prometheus.Registerer // may be nil

	minReplayBytes int64            // lower in tests
	maxDelay       time.Duration    // a lower maxDeletionDelay in tests
	wall           func() time.Time // the machine's wall clock in tests
}

// follower is a continuous backup in progress. Pollers (feed.go) fill the open segment, write
// stores it, and bases are written (bases.go) and the files audited (audit.go) beside them.
type follower struct {
	Config
	FollowOptions
	from    source
	clock   *clock
	to      *Place
	cluster string
	started time.Time
	work    *errgroup.Group // all goroutines but that of write

	due    wait.Flag             // the open segment should be written now
	stored atomic.Pointer[Chain] // that of the newest segment in the archive
	gaps   atomic.Int64          // how often changes of a shard were missed

	found      atomic.Pointer[findings] // the result of the last audit, or nil
	targetFull atomic.Bool              // whether a write has lacked space since the last audit
	since      uint64                   // the first segment that this process has stored, or 0
	announced  Moment                   // the latest restorable moment that noteStored has seen

	mu               sync.Mutex // guards the fields below
	chain            *Chain     // that of the open segment
	open             *segment
	catalogue        *client.Catalogue // nil until it has been read
	catalogueChanged Moment            // when it last changed, if that was in this run
	catalogueBytes   int               // its size as JSON
	dataBytes        int64             // the estimated size of one copy of the cluster's data
	measuredAt       int64             // Chain.Written when that was asked for
	delaysAt         time.Time         // when Chain.Delays were last counted down
	timing           timing
	measuring        bool
	scanning         bool // a base is being written
}

// Follow writes a cluster's changes to a directory until ctx ends, and continues the archive that it finds there.
// It survives failures of the cluster and of the directory.
func (c Config) Follow(ctx context.Context, from *client.Client, to *Place, o FollowOptions) error {
	return c.follow(ctx, scanClient{from}, to, o)
}

func (c Config) follow(ctx context.Context, from source, to *Place, o FollowOptions) error {
	o.Interval = cmp.Or(o.Interval, DefaultInterval)
	o.minReplayBytes = cmp.Or(o.minReplayBytes, minReplayBytes)
	f := &follower{Config: c.withDefaults(), FollowOptions: o, from: from, to: to, started: time.Now()}
	f.due = wait.NewFlag()
	f.clock = newClock(o.wall)
	f.stored.Store(&Chain{})
	to.ReportOutages(f.Note)
	if o.KeepFor > 0 {
		f.Note(fmt.Sprintf("moments expire after %v, and their files are deleted %v later", o.KeepFor, o.deletionDelay()))
	}
	if o.Metrics != nil {
		o.Metrics.MustRegister(f.metrics()...)
	}
	if err := f.resume(ctx); err != nil {
		return err
	}
	for f.setClock(ctx) == nil {
		err := f.run(ctx)
		if !errors.As(err, new(newerRivalError)) || ctx.Err() != nil {
			return err
		}
		f.Note(fmt.Sprintf("%v; continuing after it, so that the newer backup process exits", err))
		if err := f.overtake(ctx); err != nil {
			return err
		}
	}
	return nil // it was stopped with nothing left to store
}

// run follows the cluster from the state that resume has set.
func (f *follower) run(ctx context.Context) error {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	f.work, ctx = errgroup.WithContext(ctx)
	f.startFeed(ctx)
	f.work.Go(func() error { return f.watchClock(ctx) })
	f.work.Go(func() error { return f.auditRegularly(ctx) })
	unwritten, err := f.write(ctx)
	stop()
	if err = cmp.Or(err, f.work.Wait()); err != nil {
		return err
	}
	return f.finish(ctx, unwritten)
}

// resume continues after the newest segment, or begins an archive.
func (f *follower) resume(ctx context.Context) error {
	nodes, err := f.from.Nodes(ctx)
	if err != nil {
		return err
	}
	f.cluster = formatCluster(nodes.Cluster)
	f.open, f.catalogue = &segment{}, nil
	if err := f.to.makeDir(); err != nil {
		return err
	}
	a, err := f.to.Archive(ctx)
	if errors.Is(err, ErrNone) {
		f.stored.Store(&Chain{})
		f.chain = &Chain{Number: 1, Gaps: []Gap{}}
		for _, g := range nodes.Groups {
			f.chain.Shards = append(f.chain.Shards, Position{Shard: g.Shard, Slots: g.Range, Parent: g.Parent, SplitIndex: g.Born, Index: wire.FromNow})
		}
		f.Note("beginning an archive in " + f.to.text)
		return nil
	}
	if err != nil {
		return err
	}
	newest, err := a.peek(ctx, a.lastSegment())
	if err != nil {
		return err
	}
	if f.since > 0 {
		newest = a.newestAfter(ctx, newest)
	}
	if err := f.checkCluster(newest.Cluster); err != nil {
		return err
	}
	if err := f.to.checkEncryption(ctx, segmentName(newest.Chain.Number)); err != nil {
		return err
	}
	f.continueAfter(newest.Chain)
	return nil
}

func (f *follower) continueAfter(newest *Chain) {
	f.stored.Store(newest)
	f.announced = latestOf(newest.periods())
	f.chain = newest.clone()
	f.chain.Number++
	f.delaysAt = time.Time{}
	f.advanceDelays(newest)
	f.Note(fmt.Sprintf("continuing the archive in %s after %s", f.to.text, newest.Until))
	f.noteLongerDelay(newest)
}

func (f *follower) checkCluster(id string) error {
	if id != f.cluster {
		return fmt.Errorf("%w: %s cannot hold both %s and %s", ErrOtherCluster, f.to.text, f.cluster, id)
	}
	return nil
}

// write stores a segment at every interval until ctx ends. It returns the segment whose write was interrupted, if any.
func (f *follower) write(ctx context.Context) (unwritten *segment, err error) {
	timer := time.NewTimer(min(f.Interval, time.Second))
	defer timer.Stop()
	f.giveWay(ctx)
	early := rate.NewLimiter(rate.Every(f.Interval), maxEarlySegments)
	for {
		select {
		case <-timer.C:
		case <-f.due:
		case <-time.After(urgencyPause):
			if !f.baseIsUrgent() || !early.Allow() {
				continue
			}
		case <-ctx.Done():
			return nil, nil
		}
		timer.Reset(f.Interval)
		f.mu.Lock()
		s := f.cut()
		s.manifest.Chain.NextDue = f.clock.now() + Moment(f.turn().Milliseconds())
		f.startBase(ctx)
		f.mu.Unlock()
		err := f.store(ctx, s)
		switch {
		case err == nil:
		case errors.Is(err, ErrTwoFollowers), ctx.Err() == nil:
			return nil, err
		default:
			return s, nil
		}
	}
}

// finish stores what was read before the backup process was stopped.
func (f *follower) finish(ctx context.Context, unwritten *segment) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), lastSegmentTimeout)
	defer cancel()
	if unwritten != nil {
		if err := f.store(ctx, unwritten); err != nil {
			return err
		}
	}
	f.mu.Lock()
	s := f.cut()
	f.mu.Unlock()
	return f.store(ctx, s)
}

// cut returns the open segment, and opens the next one. The caller holds mu.
func (f *follower) cut() *segment {
	c, s := f.chain, f.open
	c.Previous, c.ID = c.ID, rand.Text()
	c.WriterSince, c.NextDue = cmp.Or(f.since, c.Number), 0
	c.LongestKey = max(c.LongestKey, s.manifest.LongestKey)
	c.Written += int64(s.bytes) + segmentCost
	c.Until = c.completeUntil()
	c.RetentionTime = f.clock.retentionTime()
	f.withdrawExpired()
	c.tidyGaps()
	s.manifest.Cluster, s.manifest.Program = f.cluster, f.Program
	s.manifest.Chain = c.clone()
	c.Number++
	f.open = &segment{}
	return s
}

// awaitRoom waits until the open segment has room for another page. It returns false if ctx ends first.
func (f *follower) awaitRoom(ctx context.Context) bool {
	for ctx.Err() == nil {
		f.mu.Lock()
		full := f.open.bytes >= maxSegmentBytes
		f.mu.Unlock()
		if !full {
			return true
		}
		wait.For(ctx, 10*time.Millisecond)
	}
	return false
}

// store writes a segment to the archive, and retries until ctx ends. Only the first segment of an archive must succeed
// at once, because the likely cause is a mistake in the command.
func (f *follower) store(ctx context.Context, s *segment) error {
	c := s.manifest.Chain
	name := segmentName(c.Number)
	var pauses wait.Backoff
	for attempt := 1; ; attempt++ {
		err := f.to.write(ctx, name, &s.manifest, s.writeTo)
		if err != nil {
			f.noteIfFull(err)
			err = f.whoWrote(ctx, c, err)
		}
		switch {
		case err == nil:
			f.noteStored(c, attempt)
			return nil
		case errors.Is(err, ErrTwoFollowers), c.Number == 1:
			return err
		case attempt == 1 && ctx.Err() == nil:
			f.Note(fmt.Sprintf("cannot write %s, and will keep trying: %v", f.to.path(name), err))
		}
		if !wait.For(ctx, pauses.Next(firstPause, DefaultInterval)) {
			return fmt.Errorf("the changes after %s are not in the archive: %w", f.stored.Load().Until, err)
		}
	}
}

func (f *follower) noteStored(c *Chain, attempts int) {
	f.stored.Store(c)
	f.since = c.WriterSince
	f.advanceDelays(c)
	if attempts > 1 {
		f.Note("writing to " + f.to.text + " again")
	}
	periods, found := c.periods(), f.found.Load()
	if len(periods) == 0 || found.latestIn(c) != latestOf(periods) || found.needsBase(c) {
		return
	}
	from := max(MomentOf(periods[len(periods)-1].From), found.intactFrom(c))
	if f.announced < from && from <= latestOf(periods) {
		f.Note(fmt.Sprintf("every moment from %s on can be restored", from))
	}
	f.announced = latestOf(periods)
}

func (f *follower) metrics() []prometheus.Collector {
	return []prometheus.Collector{
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Name: "manykv_backup_age_seconds",
			Help: "Age of the latest moment that can be restored, or the time since the start if there is none yet.",
		}, func() float64 { return time.Since(cmp.Or(f.clock.local(f.latest()), f.started)).Abs().Seconds() }), // it is in the future if the clock went back
		prometheus.NewCounterFunc(prometheus.CounterOpts{
			Name: "manykv_backup_gaps_total",
			Help: "Times that changes of a shard were missed, so that it had to be read again.",
		}, func() float64 { return float64(f.gaps.Load()) }),
	}
}
