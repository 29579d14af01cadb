package workload

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/jepsen/check"
	"github.com/manykv/manykv/kv"
)

const (
	// libraryWorkers make libraryPace calls a second together: few, because each passes through an interpreter.
	libraryWorkers, libraryPace = 3, 20
	// libraryPause follows each increment and each link of a chain. Batches and listings are rarer.
	libraryPause = 200 * time.Millisecond
	// libraryListed is the number of keys that listings must find, on several pages.
	libraryListed = 1200
)

// Library puts the TypeScript or Python client under the checks of the tasks registers, adds, counters, watching and
// listing. The client chooses its nodes and resends its writes by itself.
type Library struct {
	Access

	command   *exec.Cmd
	urls      []string
	registers Registers
	ledger    *Ledger
	watched   *chains // only the driver's handler uses it during Run

	counted, uncertain, events, listings atomic.Int64
}

// NewLibrary returns the task for a driver's command, and nodes that serve the API at addrs. The caller checks the history.
func NewLibrary(access Access, command *exec.Cmd, addrs []string, history *check.History, tally *Tally) *Library {
	l := &Library{
		Access: access, command: command, ledger: NewLedger(), watched: &chains{newest: make(map[string]uint64)},
		registers: Registers{
			History: history, Tally: tally, Seed: access.Seed, Pace: libraryPace, Calls: httpCalls,
			prefix: access.Bucket + "-", backlog: libraryPace,
		},
	}
	for _, addr := range addrs {
		l.urls = append(l.urls, "http://"+addr)
	}
	return l
}

// Run makes calls until running ends.
func (l *Library) Run(ctx, running context.Context) error {
	d, err := startDriver(l.command)
	if err != nil {
		return err
	}
	defer d.close()
	caller := func(first int) *libraryCaller {
		first %= len(l.urls)
		return &libraryCaller{driver: d, bucket: l.Bucket, urls: slices.Concat(l.urls[first:], l.urls[:first])}
	}
	for i := range libraryWorkers {
		l.registers.Workers = append(l.registers.Workers, []Route{{Name: l.Bucket, library: caller(i)}})
	}

	all, ctx := errgroup.WithContext(ctx)
	all.Go(func() error { return l.registers.Run(ctx, running) })
	all.Go(func() error { return l.ledger.Write(ctx, running, caller(0), "added", 3*libraryPause) })
	all.Go(func() error { return l.count(ctx, running, caller(1)) })
	all.Go(func() error { return l.watch(ctx, running, caller(2)) })
	all.Go(func() error { return l.list(ctx, running, caller(3)) })
	return all.Wait()
}

// repeatCall makes a call with a timeout and then a pause, at least once. It ignores the errors that faults explain.
func repeatCall(ctx, running context.Context, timeout, pause time.Duration, call func(context.Context) error) error {
	for {
		if err := unexplained(within(ctx, timeout, call)); err != nil || running.Err() != nil {
			return err
		}
		rest(running, pause)
	}
}

// count increments one key. Its timeout outlasts every outage, so that nearly all outcomes are known.
func (l *Library) count(ctx, running context.Context, c *libraryCaller) error {
	return repeatCall(ctx, running, settleTime, libraryPause, func(ctx context.Context) error {
		sum, err := c.Increment(ctx, counterKey(0), 1)
		if errors.Is(err, kv.ErrUnknown) {
			l.uncertain.Add(1)
		}
		if err != nil {
			return err
		}
		l.counted.Add(1)
		return l.checkSum(sum)
	})
}

func (l *Library) checkSum(sum int64) error {
	if counted, uncertain := l.counted.Load(), l.uncertain.Load(); sum < counted || sum > counted+uncertain {
		return fmt.Errorf("the sum is %d after %d increments and %d of unknown outcome, want each at most once", sum, counted, uncertain)
	}
	return nil
}

// watch writes chains as the task watching does, while a single watch must follow them through all faults.
func (l *Library) watch(ctx, running context.Context, c *libraryCaller) error {
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	var seen sync.Map // the last version of each chain
	kinds := map[string]kv.EventKind{"set": kv.EventSet, "delete": kv.EventDelete, "reset": kv.EventReset, "ready": kv.EventReady}
	err := c.driver.start(c.newCall(settleTime, "watch", object{"prefix": "chain-", "present": true}), func(a driverAnswer) {
		if a.Event == nil {
			fail(errors.New(fmt.Sprint("the watch has ended: ", a.Error))) // without its class, because no fault may end a watch
		} else if kind, ok := kinds[a.Event.Type]; ok {
			e := client.Event{Kind: kind, Key: a.Event.Key}
			if a.Event.Entry != nil {
				e.Value, e.Version = a.Event.Entry.Bytes, a.Event.Entry.Version
				seen.Store(e.Key, e.Version)
				l.events.Add(1)
			}
			if err := l.watched.take(&e); err != nil {
				fail(err)
			}
		}
	})
	if err != nil {
		return err
	}

	chain, version := 0, uint64(0)
	caughtUp := func() bool { return true }
	err = repeatCall(ctx, running, longestCall, libraryPause, func(ctx context.Context) (err error) {
		key := fmt.Sprint("chain-", chain)
		if version, err = c.CompareAndSwap(ctx, key, version, strconv.AppendUint(nil, version, 10)); err != nil {
			chain++
			return err
		}
		written := version
		caughtUp = func() bool {
			last, _ := seen.LoadOrStore(key, uint64(0))
			return last.(uint64) >= written
		}
		return nil
	})

	ending, cancel := context.WithTimeoutCause(ctx, settleTime, errors.New("the watch has not seen the last change"))
	defer cancel()
	for err == nil && !caughtUp() && ending.Err() == nil {
		wait.For(ending, openPause)
	}
	return errors.Join(context.Cause(ending), err)
}

// list writes keys that never change, and then lists them again and again.
func (l *Library) list(ctx, running context.Context, c *libraryCaller) error {
	keys, pairs := make([]string, libraryListed), make([]kv.Pair, libraryListed)
	for i := range keys {
		keys[i] = fmt.Sprintf("listed-%04d", i)
		pairs[i] = kv.Pair{Key: keys[i], Value: []byte("v")}
	}

	written := false
	return repeatCall(ctx, running, settleTime, 15*libraryPause, func(ctx context.Context) error {
		if !written {
			if err := c.SetMany(ctx, pairs); err != nil {
				return err
			}
			written = true
		}

		var listed []string
		if err := c.call(ctx, &listed, "keys", object{"prefix": "listed-"}); err != nil {
			return err
		}
		slices.Sort(listed)
		if !slices.Equal(listed, keys) {
			return fmt.Errorf("a listing has %d keys, want each of %d once", len(listed), len(keys))
		}
		l.listings.Add(1)
		return nil
	})
}

// Judge reads all that the client has written with the Go client.
func (l *Library) Judge(ctx context.Context, route Route) error {
	if min(l.counted.Load(), l.events.Load(), l.listings.Load(), int64(l.ledger.Acknowledged())) == 0 {
		return fmt.Errorf("%w: %v; want some of each", errVacuous, l)
	}
	sum, err := route.Bucket.Increment(ctx, counterKey(0), 0)
	if err != nil {
		return err
	}
	_, err = l.ledger.Audit(ctx, route.Bucket)
	return errors.Join(l.checkSum(sum), err, l.registers.ReadAll(ctx, route))
}

// Done returns the number of checked operations that are not in the history.
func (l *Library) Done() int {
	return int(l.counted.Load()+l.events.Load()+l.listings.Load()) + l.ledger.Acknowledged()
}

func (l *Library) String() string {
	return fmt.Sprintf("%s: %d increments counted once and %d unknown, %d writes of keys acknowledged, %d changes watched, %d complete listings",
		l.Bucket, l.counted.Load(), l.uncertain.Load(), l.ledger.Acknowledged(), l.events.Load(), l.listings.Load())
}
