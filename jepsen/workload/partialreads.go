package workload

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/manykv/manykv/jepsen/check"
	"github.com/manykv/manykv/kv"
)

// A partial read adds its found and its missing keys to the history as ordinary reads. So the history is not
// linearizable if a value is outdated, or if a key that exists but was not read passes for missing.

// partialCall is the name of partial reads in a Tally, which counts those that have read only some keys as "partly".
const partialCall = "get-partial"

// shortestPartial and longestPartial bound the timeouts of partial reads, which end during most elections.
const shortestPartial, longestPartial = 20 * time.Millisecond, 500 * time.Millisecond

type partialReader interface {
	GetPartial(ctx context.Context, keys []string) (found []kv.Pair, missing, unread []string, err error)
}

// getPartial reads keys, and names the first one twice.
func (w *worker) getPartial(ctx context.Context, route Route, from partialReader, keys []string) error {
	ctx, cancel := context.WithTimeout(ctx, shortestPartial+time.Duration(w.rand.Int64N(int64(longestPartial-shortestPartial))))
	defer cancel()
	keys = append(slices.Clip(keys), keys[0])
	call := w.history.Now()
	found, missing, unread, err := from.GetPartial(ctx, keys)
	end := w.history.Now()
	var operations []check.Operation
	listed := slices.Concat(missing, unread)
	for _, p := range found {
		listed = append(listed, p.Key)
		operations = append(operations, check.Operation{Kind: check.Get, Key: p.Key, Call: call, Return: end, Found: true, Value: string(p.Value)})
	}
	for _, key := range missing {
		operations = append(operations, check.Operation{Kind: check.Get, Key: key, Call: call, Return: end})
	}
	if !slices.Equal(slices.Sorted(slices.Values(listed)), slices.Sorted(slices.Values(keys))) || (err == nil) != (len(unread) == 0) {
		//nolint:errorlint // no fault explains this, so it must not match the call's error
		return fmt.Errorf("get-partial of %q: found %q, missing %q, unread %q, error %v", keys, found, missing, unread, err)
	}
	switch {
	case err == nil:
		w.tally.count(partialCall, resultOK)
	case len(operations) > 0:
		w.tally.count(partialCall, resultPartly)
	default:
		w.tally.count(partialCall, resultFailed)
	}
	w.record(route, operations)
	return err
}

// GetPartial reads keys through any node, until ctx's deadline.
func (c *httpCaller) GetPartial(ctx context.Context, keys []string) (found []kv.Pair, missing, unread []string, err error) {
	deadline, _ := ctx.Deadline()
	after := max(time.Until(deadline), time.Millisecond)
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), after+httpAttempt)
	defer cancel()
	r := &httpRequest{method: http.MethodPost, path: fmt.Sprintf(":get-many?partial_after=%.3f", after.Seconds()), body: jsonArray(keys)}
	got, err := c.task.send(ctx, c.task.addrs[c.rand.IntN(len(c.task.addrs))], r)
	var elements []*struct{ Key, Value, Unread string }
	switch {
	case err != nil:
		return nil, nil, keys, errors.Join(kv.ErrUnavailable, err)
	case got.status >= http.StatusInternalServerError:
		return nil, nil, keys, fmt.Errorf("%w: %+v", kv.ErrUnavailable, got)
	case got.status != http.StatusOK, json.Unmarshal([]byte(got.body), &elements) != nil, len(elements) != len(keys):
		return nil, nil, keys, fmt.Errorf("%w: %s %s: %+v", errWrongResponse, r.path, r.body, got)
	}
	for i, e := range elements {
		switch {
		case e == nil:
			missing = append(missing, keys[i])
		case e.Unread != "":
			unread, err = append(unread, e.Key), fmt.Errorf("%w: key %s: %s", kv.ErrUnavailable, e.Key, e.Unread)
		default:
			found = append(found, kv.Pair{Key: e.Key, Value: []byte(e.Value)})
		}
	}
	return found, missing, unread, err
}
