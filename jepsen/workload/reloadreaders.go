//go:build linux

package workload

import (
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/jepsen/testbed"
	"github.com/manykv/manykv/kv"
)

// This file has the readers of the task Reloads.

// readFunc returns the values of keys, with "" for a missing one. It reads a single key with the call for single keys.
type readFunc func(ctx context.Context, keys []string) ([]string, error)

type reloadReader struct {
	name    string
	gateway *testbed.Node // nil if the reader can use any node
	read    readFunc
	// lastBatch is when its last successful read of all keys began, in Unix nanoseconds.
	lastBatch atomic.Int64
}

func (r *Reloads) hurry() { r.hurryUntil.Store(time.Now().Add(hurryTime).UnixNano()) }

// keepReading reads all keys and a single key in turn, until reading ends.
func (r *Reloads) keepReading(ctx, reading context.Context, reader *reloadReader, timeout time.Duration, random *rand.Rand) error {
	var began time.Time
	for batch := true; reading.Err() == nil && wait.For(ctx, hurriedPause); {
		if time.Since(began) < calmPause && time.Now().UnixNano() > r.hurryUntil.Load() {
			continue
		}
		keys := r.keys
		if !batch {
			keys = []string{keys[random.IntN(len(keys))]}
		}
		began = time.Now()
		err := within(ctx, timeout, func(ctx context.Context) error { return r.checkRead(ctx, reader.read, keys) })
		if unexplained(err) != nil && ctx.Err() == nil {
			return fmt.Errorf("%s: %w", reader.name, err)
		}
		if err == nil && batch {
			reader.lastBatch.Store(began.UnixNano())
		}
		batch = !batch
	}
	return nil
}

func (r *Reloads) checkRead(ctx context.Context, read readFunc, keys []string) error {
	floor := r.generations.Floor()
	values, err := read(ctx, keys)
	if err != nil {
		return err
	}
	r.reads.Add(1)
	return r.generations.Read(floor, keys, values)
}

// awaitReaders waits until every reader has read all keys again.
func (r *Reloads) awaitReaders(ctx context.Context) error {
	since := time.Now().UnixNano()
	r.hurry()
	for _, reader := range r.readers {
		for reader.lastBatch.Load() < since {
			if !wait.For(ctx, hurriedPause) {
				return fmt.Errorf("%s has not read the contents after switch %d: %w", reader.name, r.switches, context.Cause(ctx))
			}
		}
	}
	return nil
}

func (r *Reloads) readIdleHandles(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, longestCall)
	defer cancel()
	return eachCaller(ctx, len(r.idle), r.Seed, func(ctx context.Context, i int, _ *rand.Rand) error {
		if err := unexplained(r.checkRead(ctx, goReader(r.idle[i]), r.keys[i:i+1])); err != nil {
			return fmt.Errorf("an idle Go handle: %w", err)
		}
		return nil
	})
}

// addGateways adds readers of a node's HTTP and Redis ports.
func (r *Reloads) addGateways(node *testbed.Node) {
	api := &HTTP{Access: r.Access, client: http.Client{Transport: new(http.Transport)}}
	redis := &redisNode{addr: node.Redis, database: "3"} // see RedisDatabases
	r.readers = append(r.readers,
		&reloadReader{name: "HTTP via " + node.Name, gateway: node, read: httpReader(api, node.API)},
		&reloadReader{name: "Redis via " + node.Name, gateway: node, read: redisReader(redis)})
	r.closers = append(r.closers, func() error {
		api.client.CloseIdleConnections()
		return redis.close()
	})
}

func goReader(b *client.Bucket) readFunc {
	return func(ctx context.Context, keys []string) ([]string, error) {
		if len(keys) > 1 {
			return pairValues(b.GetMany(ctx, keys))
		}
		value, _, err := b.Get(ctx, keys[0])
		return []string{string(value)}, err
	}
}

func redisReader(n *redisNode) readFunc {
	return func(ctx context.Context, keys []string) ([]string, error) {
		if len(keys) > 1 {
			return pairValues(n.GetMany(ctx, keys))
		}
		value, _, err := valueOf(n.ask(ctx, "GET", keys[0]))
		return []string{string(value)}, err
	}
}

func httpReader(api *HTTP, addr string) readFunc {
	return func(ctx context.Context, keys []string) (values []string, _ error) {
		single := len(keys) == 1
		request := &httpRequest{method: http.MethodPost, path: ":get-many", body: jsonArray(keys)}
		if single {
			request = &httpRequest{method: http.MethodGet, path: "/keys/" + keys[0]}
		}
		got, err := api.send(ctx, addr, request)
		var pairs []struct{ Value string }
		switch {
		case err != nil:
			return nil, fmt.Errorf("%w: %w", kv.ErrUnavailable, err)
		case got.status >= http.StatusInternalServerError:
			return nil, fmt.Errorf("%w: %+v", kv.ErrUnavailable, got)
		case single && got.status == http.StatusOK:
			return []string{got.body}, nil
		case single && got.status == http.StatusNotFound && strings.Contains(got.body, "no-such-key"):
			return []string{""}, nil
		case got.status != http.StatusOK, json.Unmarshal([]byte(got.body), &pairs) != nil:
			return nil, fmt.Errorf("%w: %s: %+v", errWrongResponse, request.path, got)
		}
		for _, p := range pairs {
			values = append(values, p.Value)
		}
		return values, nil
	}
}

func pairValues(pairs []*kv.Pair, err error) ([]string, error) {
	values := make([]string, len(pairs))
	for i, p := range pairs {
		if p != nil {
			values[i] = string(p.Value)
		}
	}
	return values, err
}
