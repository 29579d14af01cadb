package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/kv"
)

const (
	writers = 4
	// batch is the number of keys of a writer, which writes them repeatedly.
	batch = 50
	pace  = 10 * time.Millisecond
	// shortTimeout is the time after which an increment is sent again: shorter than an election. All other calls have
	// long timeouts, because the machine may be busy.
	shortTimeout = 500 * time.Millisecond
	longTimeout  = time.Minute
	settling     = 3 * time.Minute
)

// loader is the state that writers share.
type loader struct {
	client *client.Client
	bucket *client.Bucket
	ended  atomic.Bool

	calls, again atomic.Int64
	counted      atomic.Int64
	slowest      atomic.Int64 // nanoseconds
}

// load writes and increments until input ends. No batch may fail. Increments have a short timeout, and are retried.
func load(ctx context.Context, config, name string, input io.Reader) (err error) {
	cfg, err := client.LoadConfig(config)
	if err != nil {
		return err
	}
	cfg.Timeout = longTimeout
	l := &loader{}
	if l.client, err = client.Open(ctx, cfg); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, l.client.Close()) }()
	if l.bucket, err = l.client.Bucket(ctx, name); err != nil {
		return err
	}
	fmt.Println("writing")
	go func() {
		_, _ = io.Copy(io.Discard, input) // however it ends
		l.ended.Store(true)
	}()
	all, ctx := errgroup.WithContext(ctx)
	for i := range writers {
		all.Go(func() error { return l.write(ctx, i) })
	}
	all.Go(func() error { return l.count(ctx) })
	if err := all.Wait(); err != nil {
		return err
	}
	fmt.Printf("%d batches of %d keys and %d increments, %d of them sent again; the slowest batch took %v\n",
		l.calls.Load(), batch, l.counted.Load(), l.again.Load(), time.Duration(l.slowest.Load()).Round(time.Millisecond))
	return nil
}

// write writes increasing numbers to all keys of a writer, and finally checks that they have the
// last one.
func (l *loader) write(ctx context.Context, writer int) error {
	pairs, keys := make([]kv.Pair, batch), make([]string, batch)
	for i := range keys {
		keys[i] = fmt.Sprintf("app/%d/%d", writer, i)
	}
	round := 0
	for ; !l.ended.Load() || round == 0; round++ {
		for i, key := range keys {
			pairs[i] = kv.Pair{Key: key, Value: strconv.AppendInt(nil, int64(round), 10)}
		}
		began := time.Now()
		if err := l.bucket.SetMany(ctx, pairs); err != nil {
			return fmt.Errorf("batch %d of writer %d: %w", round, writer, err)
		}
		l.calls.Add(1)
		for took := int64(time.Since(began)); ; {
			slowest := l.slowest.Load()
			if took <= slowest || l.slowest.CompareAndSwap(slowest, took) {
				break
			}
		}
		time.Sleep(pace)
	}
	found, err := l.bucket.GetMany(ctx, keys)
	if err != nil {
		return err
	}
	for i, pair := range found {
		if pair == nil || string(pair.Value) != strconv.Itoa(round-1) {
			return fmt.Errorf("key %s is %v, want the acknowledged %d", keys[i], pair, round-1)
		}
	}
	return nil
}

// count repeatedly adds 1. It retries an increment until there is a response, so that the sum
// must be exact.
func (l *loader) count(ctx context.Context) error {
	const key = "app/counter"
	before, err := l.bucket.Increment(ctx, key, 0)
	if err != nil {
		return err
	}
	for !l.ended.Load() {
		err := l.settle(ctx, func(ctx context.Context) error {
			_, err := l.bucket.Increment(ctx, key, 1)
			return err
		})
		if err != nil {
			return fmt.Errorf("increment %d: %w", l.counted.Load(), err)
		}
		l.counted.Add(1)
		time.Sleep(pace)
	}
	sum, err := l.bucket.Increment(ctx, key, 0)
	if want := before + l.counted.Load(); err == nil && sum != want {
		err = fmt.Errorf("the sum is %d, want %d: each increment once", sum, want)
	}
	return err
}

// settle retries a write, with shortTimeout for each attempt, until it is known to be applied.
func (l *loader) settle(ctx context.Context, write func(context.Context) error) error {
	ctx, done := context.WithTimeout(ctx, settling)
	defer done()
	for {
		err := within(ctx, shortTimeout, write)
		for errors.Is(err, kv.ErrUnknown) && ctx.Err() == nil {
			l.again.Add(1)
			failed := err
			err = within(ctx, shortTimeout, func(ctx context.Context) error {
				_, err := l.client.Retry(ctx, failed)
				return err
			})
		}
		notApplied := errors.Is(err, kv.ErrUnavailable) || errors.Is(err, kv.ErrBusy)
		if !notApplied || ctx.Err() != nil {
			return err
		}
	}
}

func within(ctx context.Context, timeout time.Duration, call func(context.Context) error) error {
	ctx, done := context.WithTimeout(ctx, timeout)
	defer done()
	return call(ctx)
}
