package gateways

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/cluster"
	"github.com/manykv/manykv/cluster/testcluster"
	httpapi "github.com/manykv/manykv/gateway/http"
	"github.com/manykv/manykv/gateway/redis"
	"github.com/manykv/manykv/internal/intake"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/virtual"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

const (
	// requestCost lets each node serve 100 requests a second.
	requestCost = 10 * time.Millisecond
	// callerTimeout is how long the callers wait for an answer.
	callerTimeout = 2 * time.Second
)

// largeValue makes a request count as large.
var largeValue = strings.Repeat("v", 4<<10)

// setter writes largeValue through a port. It returns kv.ErrBusy if the port says that the node is overloaded.
type setter func(ctx context.Context, key string) error

// overloaded is a cluster with one shard, whose leader gets all requests.
type overloaded struct {
	*testcluster.Cluster[cluster.Config, *cluster.Node]
	leader *cluster.Node
	bucket *client.Bucket
}

func TestOverloadedGoPort(t *testing.T) {
	testkit.Slow(t)
	virtual.Run(t, func(t *testing.T) {
		c := startOverloadable(t)
		// A client combines its concurrent writes, so it takes many to overload a node.
		buckets := make([]*client.Bucket, 300)
		for i := range buckets {
			var err error
			buckets[i], err = c.Client(c.ClientConfigAt(c.leader.Addr())).Bucket(t.Context(), "redis")
			testkit.Must(t, err)
		}

		// The client repeats a refused write until its deadline, so more writes time out than on the other ports.
		var calls atomic.Int64
		c.overload(t, 0.2, func(ctx context.Context, key string) error {
			return buckets[int(calls.Add(1))%len(buckets)].Set(ctx, key, []byte(largeValue))
		})
	})
}

func TestOverloadedHTTPPort(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		c := startOverloadable(t)
		api, err := NewAPI(c.leader, httpapi.Config{})
		testkit.Must(t, err)
		server := virtual.NewServer(t, api)
		server.Config.ConnContext = intake.WithConn
		server.Start()
		defer server.Close()
		defer api.Close()

		c.overload(t, 0.9, func(ctx context.Context, key string) error {
			r, err := http.NewRequestWithContext(ctx, "PUT", server.URL+"/v1/buckets/redis/keys/"+key, strings.NewReader(largeValue))
			if err != nil {
				return err
			}
			answer, err := http.DefaultClient.Do(r)
			if err != nil {
				return err
			}
			defer answer.Body.Close()
			body, _ := io.ReadAll(answer.Body)
			switch {
			case answer.StatusCode == http.StatusServiceUnavailable && strings.Contains(string(body), "busy"):
				return kv.ErrBusy
			case answer.StatusCode >= http.StatusMultipleChoices:
				return fmt.Errorf("%s: %s", answer.Status, body)
			}
			return nil
		})
	})
}

func TestOverloadedRedisPort(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		c := startOverloadable(t)
		server, err := OpenRedis(c.leader, redis.Config{}, kv.Linearizable, virtual.Listen(t), "")
		testkit.Must(t, err)
		defer server.Close()

		c.overload(t, 0.9, func(ctx context.Context, key string) error {
			conn, err := virtual.Dial(ctx, "tcp", server.Addr().String())
			if err != nil {
				return err
			}
			defer conn.Close()
			defer context.AfterFunc(ctx, func() { conn.Close() })()
			fmt.Fprintf(conn, "SET %s %s\r\n", key, largeValue)
			reply, err := bufio.NewReader(conn).ReadString('\n')
			switch {
			case err != nil:
				return cmp.Or(ctx.Err(), err)
			case strings.HasPrefix(reply, "-TRYAGAIN "):
				return kv.ErrBusy
			case reply != "+OK\r\n":
				return errors.New(reply)
			}
			return nil
		})
	})
}

func startOverloadable(t *testing.T) *overloaded {
	c := &overloaded{Cluster: testcluster.New(t, cluster.Open, 3, func(_ int, cfg *cluster.Config) {
		cfg.Shards, cfg.AutoSplit, cfg.Faults = 1, "off", testcluster.Machine(requestCost)
	})}
	c.StartAll()
	var err error
	c.bucket, err = c.Client(c.ClientConfig()).EnsureBucket(t.Context(), "redis", kv.BucketOptions{})
	testkit.Must(t, err)

	time.Sleep(15 * time.Second) // the leadership moves to its preferred node
	for _, n := range c.Nodes {
		for _, s := range n.Status().Shards {
			if s.Shard == 1 && s.Leader == sharding.NodeID(n.Name()) {
				c.leader = n
			}
		}
	}
	return c
}

// overload offers three times the leader's capacity, and then a quarter of it. Of the writes that fail, at least the share
// wantRefused must end with a refusal instead of a timeout.
func (c *overloaded) overload(t *testing.T, wantRefused float64, set setter) {
	const settleTime, floodTime = 3 * time.Second, 8 * time.Second
	var flood, measured, draining, light calls
	flood.offer(t, set, "flood", requestCost/3, settleTime)
	measured.offer(t, set, "measured", requestCost/3, floodTime)
	draining.offer(t, set, "draining", 4*requestCost, callerTimeout)
	light.offer(t, set, "light", 4*requestCost, callerTimeout)
	for _, calls := range []*calls{&flood, &measured, &draining, &light} {
		calls.callers.Wait()
		calls.checkStored(t, c.bucket)
	}

	t.Logf("%d writes succeeded, %d were refused, and %d timed out", len(measured.served), len(measured.refused), measured.timedOut)
	if share := float64(len(measured.served)) / float64(floodTime/requestCost); share < 0.8 {
		t.Errorf("%.2f of the capacity succeeded, want 0.8", share)
	}
	if refused := len(measured.refused); float64(refused) < wantRefused*float64(refused+measured.timedOut) {
		t.Errorf("%d writes timed out, and only %d were refused", measured.timedOut, refused)
	}
	if failed := len(light.refused) + light.timedOut; failed > 0 || light.slowest > 500*time.Millisecond {
		t.Errorf("after the overload, %d writes failed, and the slowest took %v", failed, light.slowest)
	}
}

// calls has the outcomes of some writes.
type calls struct {
	callers sync.WaitGroup

	mu              sync.Mutex
	served, refused []string // keys
	timedOut        int
	slowest         time.Duration
}

// offer begins writes at a fixed pace, whether or not the earlier ones have ended.
func (c *calls) offer(t *testing.T, set setter, prefix string, pause, lasts time.Duration) {
	for i := range lasts / pause {
		time.Sleep(pause)
		c.callers.Go(func() {
			ctx, cancel := context.WithTimeout(t.Context(), callerTimeout)
			defer cancel()
			key, began := fmt.Sprint(prefix, int(i)), time.Now()
			err := set(ctx, key)

			c.mu.Lock()
			defer c.mu.Unlock()
			c.slowest = max(c.slowest, time.Since(began))
			switch {
			case err == nil:
				c.served = append(c.served, key)
			case errors.Is(err, kv.ErrBusy) && !errors.Is(err, kv.ErrUnknown):
				c.refused = append(c.refused, key)
			case errors.Is(err, context.DeadlineExceeded):
				c.timedOut++
			default:
				t.Errorf("%s: %v", key, err)
			}
		})
	}
}

// checkStored expects every acknowledged write, and none that was refused.
func (c *calls) checkStored(t *testing.T, b *client.Bucket) {
	pairs, err := b.GetMany(t.Context(), slices.Concat(c.served, c.refused))
	testkit.Must(t, err)
	for i, p := range pairs {
		switch served := i < len(c.served); {
		case served && (p == nil || string(p.Value) != largeValue):
			t.Errorf("%s was acknowledged, but is lost", c.served[i])
		case !served && p != nil:
			t.Errorf("%s was refused, but is stored", p.Key)
		}
	}
}
