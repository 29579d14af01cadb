package workload

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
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
