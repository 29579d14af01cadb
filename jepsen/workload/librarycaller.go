package workload

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/manykv/manykv/kv"
)

// libraryGrace is how long a call of a library may outlast its timeout on a busy machine.
const libraryGrace = time.Minute

var errLateCall = errors.New("the client has ignored its timeout")

// libraryCaller makes the calls of the task registers with a library. It is safe for concurrent use.
type libraryCaller struct {
	driver *driver
	bucket string
	urls   []string
}

// newCall returns a call with a timeout. The driver has a client for each list of addresses and each timeout.
func (c *libraryCaller) newCall(timeout time.Duration, method string, options object, args ...any) driverCall {
	call := driverCall{Bucket: c.bucket, Method: method, Args: append([]any{}, args...), Options: object{}}
	call.Connect = object{"urls": c.urls, "timeout": max(1, math.Ceil(timeout.Seconds()))}
	maps.Copy(call.Options, options)
	return call
}

// call turns ctx's deadline into the client's timeout. It waits beyond that, because the outcome that the client reports
// is what the checks are about.
func (c *libraryCaller) call(ctx context.Context, result any, method string, options object, args ...any) error {
	deadline, _ := ctx.Deadline()
	timeout := time.Until(deadline)
	waiting, cancel := context.WithTimeoutCause(context.WithoutCancel(ctx), timeout+libraryGrace, errLateCall)
	defer cancel()
	defer context.AfterFunc(ctx, func() {
		if errors.Is(ctx.Err(), context.Canceled) {
			cancel()
		}
	})()
	return c.driver.call(waiting, c.newCall(timeout, method, options, args...), result)
}

// writeMany makes a batch of distinct keys, and checks that an error has each of them once.
func (c *libraryCaller) writeMany(ctx context.Context, method string, keys []string, batch any) error {
	err := c.call(ctx, nil, method, nil, batch)
	failed, ok := errors.AsType[*driverError](err)
	if !ok {
		return err
	}
	listed := slices.Concat(failed.Applied, failed.NotApplied, failed.Unknown)
	if !slices.Equal(slices.Sorted(slices.Values(listed)), slices.Sorted(slices.Values(keys))) {
		return fmt.Errorf("%s of %q: the error has other keys: %+v", method, keys, *failed)
	}

	outcomes := make([]kv.Outcome, len(keys))
	for i, key := range keys {
		switch {
		case slices.Contains(failed.Applied, key):
			outcomes[i] = kv.OutcomeApplied
		case slices.Contains(failed.NotApplied, key):
			outcomes[i] = kv.OutcomeNotApplied
		default:
			outcomes[i] = kv.OutcomeUnknown
		}
	}
	return &kv.BatchError{Op: method, Outcomes: outcomes, Err: failed}
}

func (c *libraryCaller) GetVersion(ctx context.Context, key string) (value []byte, version uint64, found bool, err error) {
	var e *driverEntry
	if err := c.call(ctx, &e, "get", nil, key); err != nil || e == nil {
		return nil, 0, false, err
	}
	return e.Bytes, e.Version, true, nil
}

func (c *libraryCaller) Get(ctx context.Context, key string) (value []byte, found bool, err error) {
	value, _, found, err = c.GetVersion(ctx, key)
	return value, found, err
}

func (c *libraryCaller) Exists(ctx context.Context, key string) (bool, error) {
	_, found, err := c.Get(ctx, key)
	return found, err
}

func (c *libraryCaller) GetMany(ctx context.Context, keys []string) ([]*kv.Pair, error) {
	var entries []*driverEntry
	err := c.call(ctx, &entries, "get_many", nil, keys)
	pairs := make([]*kv.Pair, len(entries))
	for i, e := range entries {
		if e != nil {
			pairs[i] = &kv.Pair{Key: e.Key, Value: e.Bytes}
		}
	}
	return pairs, err
}

func (c *libraryCaller) GetPartial(ctx context.Context, keys []string) (found []kv.Pair, missing, unread []string, err error) {
	const wait = 0.2 // seconds
	var read struct {
		Found           []driverEntry
		Missing, Unread []string
	}
	if err := c.call(ctx, &read, "get_partial", object{"wait": wait}, keys); err != nil {
		return nil, nil, keys, err
	}
	for _, e := range read.Found {
		found = append(found, kv.Pair{Key: e.Key, Value: e.Bytes})
	}
	if len(read.Unread) > 0 {
		err = kv.ErrUnavailable
	}
	return found, read.Missing, read.Unread, err
}

func (c *libraryCaller) Set(ctx context.Context, key string, value []byte) error {
	return c.call(ctx, nil, "set", nil, key, string(value))
}

func (c *libraryCaller) CompareAndSwap(ctx context.Context, key string, version uint64, value []byte) (next uint64, err error) {
	err = c.call(ctx, &next, "set", object{"if_version": version}, key, string(value))
	return next, err
}

func (c *libraryCaller) Increment(ctx context.Context, key string, delta int64) (sum int64, err error) {
	err = c.call(ctx, &sum, "increment", nil, key, delta)
	return sum, err
}

func (c *libraryCaller) Delete(ctx context.Context, key string) error {
	return c.call(ctx, nil, "delete", nil, key)
}

func (c *libraryCaller) SetMany(ctx context.Context, pairs []kv.Pair) error {
	keys, batch := make([]string, len(pairs)), make([][2]any, len(pairs))
	for i, p := range pairs {
		keys[i], batch[i] = p.Key, [2]any{p.Key, object{"base64": p.Value}}
	}
	return c.writeMany(ctx, "set_many", keys, batch)
}

func (c *libraryCaller) DeleteMany(ctx context.Context, keys []string) error {
	return c.writeMany(ctx, "delete_many", keys, keys)
}
