package redis_test

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/manykv/manykv/cluster"
	"github.com/manykv/manykv/cluster/testcluster"
	"github.com/manykv/manykv/coordinator"
	httpapi "github.com/manykv/manykv/gateway/http"
	"github.com/manykv/manykv/gateway/redis"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/virtual"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// startNodes starts a cluster with one shard per node, which has its only replica.
func startNodes(t *testing.T, n int) *testcluster.Cluster[cluster.Config, *cluster.Node] {
	t.Helper()
	c := testcluster.New(t, cluster.Open, n, func(_ int, cfg *cluster.Config) {
		cfg.Shards = n
		cfg.Replicas = 1
		cfg.AutoSplit = coordinator.AutoSplitOff
	})
	c.StartAll()
	return c
}

// openBucket creates the default bucket as soon as the nodes serve, and returns its id.
func openBucket(t *testing.T, c *coordinator.Coordinator) (bucket uint64) {
	t.Helper()
	testkit.Eventually(t, func() string {
		ctx, cancel := context.WithTimeout(t.Context(), startTime)
		defer cancel()
		err := c.CreateBucketWith(ctx, "redis", kv.BucketOptions{Spread: true})
		if err == nil || errors.Is(err, kv.ErrExists) {
			bucket, err = c.OpenBucket(ctx, "redis")
		}
		if err != nil {
			return "the nodes do not serve: " + err.Error()
		}
		return ""
	})
	return bucket
}

// serveHTTP starts the HTTP API on a node, and returns its URL.
func serveHTTP(t *testing.T, c *coordinator.Coordinator) string {
	t.Helper()
	h, err := httpapi.New(httpapi.Config{Store: httpapi.Over(c), Timeout: startTime})
	testkit.Must(t, err)
	s := virtual.NewServer(t, h)
	s.Start()
	t.Cleanup(func() {
		h.Close()
		s.Close()
	})
	return s.URL
}

// checkFailures: at the timeout, exactly the commands with an unavailable key fail.
func checkFailures(t *testing.T, store redis.Store, pipelines [][]string, gone string) {
	var all sync.WaitGroup
	for _, pipeline := range slices.Repeat(pipelines, 3) {
		all.Go(func() {
			w := dial(t, serve(t, redis.Config{Store: store, Timeout: time.Second, TagOrder: true}).Addr().String())
			w.send(strings.Join(pipeline, "\r\n") + "\r\n")
			for _, command := range pipeline {
				if got, err := readAnswer(w.in); err != nil || strings.HasPrefix(got, "-") != strings.Contains(command, gone) {
					t.Errorf("%s in %q: %s%v", command, pipeline, got, err)
				}
			}
		})
	}
	all.Wait()
}

// TestOneShardIsUnavailable: a shard without a majority delays only commands that need it, and causes errors only for
// them.
func TestOneShardIsUnavailable(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		running := startNodes(t, 3)
		nodes := running.Nodes
		c := nodes[0].Coordinator()
		bucket := openBucket(t, c)
		addr, api := serve(t, redis.Config{Store: redis.Over(c, kv.Linearizable), TagOrder: true}).Addr().String(), serveHTTP(t, c)
		keys := make(map[sharding.Shard]string)
		for i := 0; len(keys) < len(nodes); i++ {
			key := fmt.Sprint("key-", i)
			keys[c.Map().ShardOfKey(bucket, key)] = key
		}
		w := dial(t, addr)
		for _, key := range keys {
			w.expect("set "+key+" 1\r\n", "+OK")
		}
		lost := string(c.Map().Group(3).Replicas[0])
		i := slices.IndexFunc(nodes, func(n *cluster.Node) bool { return n.Name() == lost })
		running.Stop(i)

		gone, here := keys[3], keys[2]
		pipelines := [][]string{
			{"get " + gone}, {"ttl " + gone}, {"set " + gone + " 2"}, {"incr " + gone}, {"get " + here, "get " + gone, "get " + here, "ttl " + here},
			{"set " + keys[1] + " 1", "set " + gone + " 2", "incr {" + here + "}"},
		}
		for _, pipeline := range slices.Repeat(pipelines, 3) { // they wait until the test ends
			dial(t, addr).send(strings.Join(pipeline, "\r\n") + "\r\n")
		}
		var slowest time.Duration
		for range 20 {
			began := time.Now()
			w.expect("get "+here+"\r\n", "$1\r\n1")
			w.expect("ttl "+here+"\r\n", ":-1")
			w.expect("exists "+here+"\r\n", ":1")
			w.expect("set "+here+" 1\r\n", "+OK")
			w.expect("incrby "+here+" 0\r\n", ":1")
			answer, err := http.Get(api + "/v1/buckets/redis/keys/" + here)
			testkit.Must(t, err)
			testkit.Must(t, answer.Body.Close())
			if answer.StatusCode != http.StatusOK {
				t.Fatalf("GET of a key of another shard: %s", answer.Status)
			}
			slowest = max(slowest, time.Since(began))
		}
		if slowest > 100*time.Millisecond {
			t.Errorf("commands that do not need the unavailable shard took %v", slowest)
		}
		checkFailures(t, redis.Over(c, kv.Linearizable), pipelines, gone)
		w.keyspaceAfter("db0:keys=") // estimated from the shards that answer
		w.send("subscribe __keyspace@0__:" + here + "\r\n")
		if got := w.answer(); !strings.Contains(got, "subscribe") {
			t.Fatalf("SUBSCRIBE: %q", got)
		}
		watch, err := http.Get(api + "/v1/buckets/redis/events?keys_only=true")
		testkit.Must(t, err)
		defer watch.Body.Close()
		dial(t, addr).expect("set "+here+" 2\r\n", "+OK")
		w.expect("", message("*", "message", "__keyspace@0__:"+here, "set"))
		events := bufio.NewScanner(watch.Body)
		for events.Scan() && events.Text() != "event: set" {
		}
		if events.Text() != "event: set" {
			t.Errorf("a watch ended with %q, %v, without a change of another shard", events.Text(), events.Err())
		}
	})
}
