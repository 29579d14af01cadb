package workload

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/manykv/manykv/kv"
)

// The calls of the task registers, as HTTP requests. Its keys and values need no escaping.

// GetMany reads keys through any node. Half of the batches are leader reads.
func (c *httpCaller) GetMany(ctx context.Context, keys []string) ([]*kv.Pair, error) {
	ctx, cancel := context.WithTimeout(ctx, httpAttempt)
	defer cancel()
	r := &httpRequest{method: http.MethodPost, path: ":get-many", body: jsonArray(keys)}
	if c.rand.IntN(2) == 0 {
		r.path += "?read=leader"
	}
	got, err := c.task.send(ctx, c.task.addrs[c.rand.IntN(len(c.task.addrs))], r)
	var found []*struct{ Key, Value string }
	switch {
	case err != nil:
		return nil, fmt.Errorf("%w: %w", kv.ErrUnavailable, err)
	case got.status >= http.StatusInternalServerError:
		return nil, fmt.Errorf("%w: %+v", kv.ErrUnavailable, got)
	case got.status != http.StatusOK, json.Unmarshal([]byte(got.body), &found) != nil:
		return nil, fmt.Errorf("%w: %s %s: %+v", errWrongResponse, r.path, r.body, got)
	}
	pairs := make([]*kv.Pair, len(found))
	for i, p := range found {
		if p != nil {
			pairs[i] = &kv.Pair{Key: p.Key, Value: []byte(p.Value)}
		}
	}
	return pairs, nil
}

func jsonArray(keys []string) string { return `["` + strings.Join(keys, `","`) + `"]` }

// Set sets a key.
func (c *httpCaller) Set(ctx context.Context, key string, value []byte) error {
	return c.write(ctx, &httpRequest{method: http.MethodPut, path: "/keys/" + key, body: string(value)})
}

// Delete deletes a key.
func (c *httpCaller) Delete(ctx context.Context, key string) error {
	return c.write(ctx, &httpRequest{method: http.MethodDelete, path: "/keys/" + key})
}

// SetMany sets keys. Half of the batches have a TTL: longer than a run, but shorter than many jumps
// of a clock.
func (c *httpCaller) SetMany(ctx context.Context, pairs []kv.Pair) error {
	ttl := ""
	if c.rand.IntN(2) == 0 {
		ttl = `,"ttl":86400`
	}
	var body strings.Builder
	for _, p := range pairs {
		fmt.Fprintf(&body, `{"key":%q,"value":%q%s}`+"\n", p.Key, p.Value, ttl)
	}
	return c.write(ctx, &httpRequest{method: http.MethodPost, path: ":set-many", body: body.String()})
}

// DeleteMany deletes keys.
func (c *httpCaller) DeleteMany(ctx context.Context, keys []string) error {
	return c.write(ctx, &httpRequest{method: http.MethodPost, path: ":delete-many", body: jsonArray(keys)})
}

// CompareAndSwap sets a key that has a version, and returns the new one.
func (c *httpCaller) CompareAndSwap(ctx context.Context, key string, version uint64, value []byte) (uint64, error) {
	condition := http.Header{"If-None-Match": {"*"}}
	if version != 0 {
		condition = http.Header{"If-Match": {fmt.Sprintf(`"%d"`, version)}}
	}
	r := &httpRequest{method: http.MethodPut, path: "/keys/" + key, body: string(value), header: condition}
	if err := c.write(ctx, r); err != nil {
		return 0, err
	}
	return strconv.ParseUint(strings.Trim(r.response.etag, `"`), 10, 64)
}

// Increment adds to a counter.
func (c *httpCaller) Increment(ctx context.Context, key string, delta int64) (int64, error) {
	body := fmt.Sprintf(`{"key":%q,"delta":%d}`, key, delta)
	r := &httpRequest{method: http.MethodPost, path: ":increment", body: body}
	if err := c.write(ctx, r); err != nil {
		return 0, err
	}
	var sum struct{ Value int64 }
	err := json.Unmarshal([]byte(r.response.body), &sum)
	return sum.Value, err
}

// CompareAndSwapMany sets the keys that have their versions.
func (c *httpCaller) CompareAndSwapMany(ctx context.Context, swaps []kv.Swap) ([]kv.SwapResult, error) {
	elements := make([]string, len(swaps))
	for i, s := range swaps {
		elements[i] = fmt.Sprintf(`{"key":%q,"if_version":%d,"value":%q}`, s.Key, s.Version, s.Value)
	}
	got, err := c.writeEach(ctx, ":compare-and-swap-many", elements)
	results := make([]kv.SwapResult, len(got))
	for i, r := range got {
		results[i] = kv.SwapResult{Version: r.Version, Err: r.err()}
	}
	return results, err
}

// IncrementMany adds to counters.
func (c *httpCaller) IncrementMany(ctx context.Context, increments []kv.Increment) ([]kv.IncrementResult, error) {
	elements := make([]string, len(increments))
	for i, one := range increments {
		elements[i] = fmt.Sprintf(`{"key":%q,"delta":%d}`, one.Key, one.Delta)
	}
	got, err := c.writeEach(ctx, ":increment-many", elements)
	results := make([]kv.IncrementResult, len(got))
	for i, r := range got {
		results[i] = kv.IncrementResult{Sum: r.Value, Err: r.err()}
	}
	return results, err
}

// httpResult is the result of one key in a batch.
type httpResult struct {
	Version uint64
	Value   int64
	Code    string // empty or "conflict"
}

func (r httpResult) err() error {
	if r.Code != "" {
		return kv.ErrConflict
	}
	return nil
}

// writeEach sends a batch of JSON objects, and returns a result for each.
func (c *httpCaller) writeEach(ctx context.Context, path string, elements []string) ([]httpResult, error) {
	r := &httpRequest{method: http.MethodPost, path: path, body: "[" + strings.Join(elements, ",") + "]"}
	if err := c.write(ctx, r); err != nil {
		return nil, err
	}
	var got struct{ Results []httpResult }
	err := json.Unmarshal([]byte(r.response.body), &got)
	unexpected := func(r httpResult) bool { return r.Code != "" && r.Code != "conflict" }
	if err != nil || len(got.Results) != len(elements) || slices.ContainsFunc(got.Results, unexpected) {
		return nil, fmt.Errorf("%w: %s %s: %+v", errWrongResponse, path, r.body, *r.response)
	}
	return got.Results, nil
}
