package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/internal/benchload"
	"github.com/manykv/manykv/kv"
)

// --watchers measures how much watchers slow down writes, and how soon they receive changes. The watchers run in this
// process, which uses CPU time, too.

const (
	// watchesOfClient is the number of watches per client, which can have some 200.
	watchesOfClient = 150
	watchCallers    = 16
	// eventPrefix is the prefix of the keys that are written one after the other to measure the delay of their events.
	eventPrefix = "heard/"
	eventTimes  = 500
)

// watchRow is a choice of watched keys, with its measurements.
type watchRow struct {
	name   string
	prefix func(watcher int) string // nil: no watchers
	speed  []float64                // keys per second, by round
	quiet  []time.Duration          // from a write's response to its event, without other calls
	loaded []time.Duration          // the same during set-many
}

func watchRows() []*watchRow {
	return []*watchRow{
		{name: "none"},
		{name: "of keys that do not change", prefix: func(i int) string { return "other/" + strconv.Itoa(i) }},
		{name: "of all keys, each some", prefix: func(i int) string { return benchload.Key(100 + i%900) }},
	}
}

func runWatch(ctx context.Context, o *options, about *report) error {
	rows := watchRows()
	err := serve(ctx, o, about, func(c cluster) error {
		l := o.load(c.store, watchCallers)
		if err := l.Check(kv.Limits{}.WithDefaults()); err != nil {
			return err
		}
		if err := l.Fill(ctx, new(benchload.Seen)); err != nil {
			return err
		}
		for round, row := range inTurn(o.rounds+1, rows) {
			if err := row.measure(ctx, o, l, c); err != nil {
				return fmt.Errorf("watchers %s: %w", row.name, c.withLogs(err))
			}
			if round == 0 { // a warm-up
				row.speed, row.quiet, row.loaded = nil, nil, nil
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	fmt.Printf("%sset-many by %d callers for %v, batches of %d keys, values of %d bytes, %d keys; medians of %d.\n\n%s\n",
		about.heading(), watchCallers, o.duration, o.batch, o.value, o.keys, o.rounds, watchTable(o.watchers, rows))
	return nil
}

func (r *watchRow) measure(ctx context.Context, o *options, l *benchload.Load, c cluster) (err error) {
	w := &watchers{ended: make(chan error, 1)}
	defer func() { err = errors.Join(err, w.close()) }()
	ctx, w.stop = context.WithCancel(ctx)
	heard := make(chan string, 1)
	writer, err := w.open(ctx, c)
	if err != nil {
		return err
	}
	w.start(ctx, writer, eventPrefix, heard)
	for i := 0; r.prefix != nil && i < o.watchers; i++ {
		if i%watchesOfClient == 0 {
			if writer, err = w.open(ctx, c); err != nil {
				return err
			}
		}
		w.start(ctx, writer, r.prefix(i), nil)
	}
	w.ready.Wait()
	if r.quiet, err = w.measureDelays(ctx, writer, heard, eventTimes, r.quiet); err != nil {
		return err
	}
	var got benchload.Result
	var writes errgroup.Group
	writes.Go(func() (err error) {
		got, err = measureOp(ctx, l, "set-many")
		return err
	})
	for end := time.Now().Add(l.Duration); err == nil && time.Now().Before(end); {
		r.loaded, err = w.measureDelays(ctx, writer, heard, 1, r.loaded)
	}
	err = cmp.Or(err, writes.Wait())
	r.speed = append(r.speed, got.KeysPerSec)
	fmt.Fprintf(os.Stderr, "watchers %-28s %9.0f keys/s\n", r.name, got.KeysPerSec)
	return err
}

// watchers are watches that run until they are closed.
type watchers struct {
	clients []*client.Client
	stop    context.CancelFunc
	running sync.WaitGroup
	ready   sync.WaitGroup
	ended   chan error // error of the first watch that ended too early
}

func (w *watchers) open(ctx context.Context, c cluster) (*client.Bucket, error) {
	one, err := c.openClient(ctx, callTimeout)
	if err != nil {
		return nil, err
	}
	w.clients = append(w.clients, one)
	return one.Bucket(ctx, bucketName)
}

// start watches a prefix, and sends the values that are set to heard, unless it is nil.
func (w *watchers) start(ctx context.Context, b *client.Bucket, prefix string, heard chan<- string) {
	w.ready.Add(1)
	w.running.Go(func() {
		isReady := sync.OnceFunc(w.ready.Done)
		defer isReady()
		for e, err := range b.Watch(ctx, client.WatchOptions{Prefix: prefix, Present: true}) {
			switch {
			case err != nil && ctx.Err() == nil:
				select {
				case w.ended <- err:
				default:
				}
			case err != nil:
			case e.Kind == kv.EventReady:
				isReady()
			case e.Kind == kv.EventSet && heard != nil:
				select {
				case heard <- string(e.Value):
				case <-ctx.Done():
				}
			}
		}
	})
}

// measureDelays makes several writes, and appends the delay between each response and its event.
func (w *watchers) measureDelays(ctx context.Context, b *client.Bucket, heard <-chan string, times int, delays []time.Duration) ([]time.Duration, error) {
	for range times {
		value := strconv.FormatInt(time.Now().UnixNano(), 10)
		if err := b.Set(ctx, eventPrefix+"key", []byte(value)); err != nil {
			return delays, err
		}
		answered := time.Now()
		for got := ""; got != value; {
			select {
			case got = <-heard:
			case err := <-w.ended:
				return delays, err
			case <-ctx.Done():
				return delays, context.Cause(ctx)
			}
		}
		delays = append(delays, time.Since(answered))
	}
	return delays, nil
}

func (w *watchers) close() error {
	w.stop()
	w.running.Wait()
	var err error
	for _, c := range w.clients {
		err = errors.Join(err, c.Close())
	}
	return err
}

func watchTable(watchers int, rows []*watchRow) string {
	var b strings.Builder
	fmt.Fprintf(&b, "| %s watchers | set-many keys/s | ÷ none | event after the answer, p50 / p99 ms | during set-many |\n|---|--:|--:|--:|--:|\n", thousands(float64(watchers)))
	for _, r := range rows {
		fmt.Fprintf(&b, "| %s | %s | %s | %s | %s |\n", r.name, thousands(median(r.speed)), ratioOf(r.speed, rows[0].speed), quantiles(r.quiet), quantiles(r.loaded))
	}
	return b.String()
}

func quantiles(all []time.Duration) string {
	slices.Sort(all)
	at := func(q float64) float64 { return float64(all[int(q*float64(len(all)-1))]) / float64(time.Millisecond) }
	return fmt.Sprintf("%.2f / %.2f", at(0.5), at(0.99))
}
