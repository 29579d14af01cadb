package main

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/internal/exitcode"
	"github.com/manykv/manykv/internal/resp"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
)

// TestLeaderReads sends each read to a follower of the only shard, and checks who serves it.
func TestLeaderReads(t *testing.T) {
	if testing.Short() {
		t.Skip("starts real processes")
	}
	t.Parallel()
	s := &site{t: t, dir: t.TempDir(), env: []string{"MANYKV_REDIS_READ=leader"}}
	httpPort, redisPort := takePorts(t, 3), takePorts(t, 3)
	s.background("up", "--shards", "1", "--port", strconv.Itoa(takePorts(t, 3)),
		"--http", strconv.Itoa(httpPort), "--redis", strconv.Itoa(redisPort)).says("The cluster is ready.")
	s.must("", "set", "redis", "k", "v", "--create")
	cfg, err := client.LoadConfig(filepath.Join(s.dir, defaultDir, clientFile))
	testkit.Must(t, err)
	cfg.Read = kv.Leader
	testkit.Must(t, cfg.Save(filepath.Join(s.dir, "leader.toml")))
	withVariable := func(level string) *site {
		return &site{t: t, dir: s.dir, apart: true, env: []string{"MANYKV_READ=" + level}}
	}
	withVariable("fresh").run("", "get", "redis", "k").mustFail(t, exitcode.Misused, "MANYKV_READ: invalid level")

	byCommand := func(s *site, line string, more ...string) func(int) {
		return func(node int) {
			s.must("", slices.Concat(strings.Fields(line), more, []string{"--through", "--addr", cfg.Addrs[node]})...)
		}
	}
	byRedis := func(line string) func(int) {
		return func(node int) {
			conn, err := net.Dial("tcp", net.JoinHostPort(loopback, strconv.Itoa(redisPort+node)))
			testkit.Must(t, err)
			defer conn.Close()
			_, err = resp.NewConn(conn, 1<<20).Do(strings.Fields(line)...)
			testkit.Must(t, err)
		}
	}
	byHTTP := func(method, path, body string) func(int) {
		return func(node int) {
			url := fmt.Sprintf("http://%s:%d/v1/buckets/redis%s", loopback, httpPort+node, path)
			request, err := http.NewRequestWithContext(t.Context(), method, url, strings.NewReader(body))
			testkit.Must(t, err)
			response, err := http.DefaultClient.Do(request)
			testkit.Must(t, err)
			defer response.Body.Close()
			if text, err := io.ReadAll(response.Body); err != nil || response.StatusCode != http.StatusOK {
				t.Fatalf("%s: %s %s, %v", url, response.Status, text, err)
			}
		}
	}
	guest := conformanceGuest("draft2.wasm")
	for name, read := range map[string]func(node int){
		"flag":          byCommand(withVariable("stale"), "exists redis k --read leader"),
		"environment":   byCommand(withVariable("leader"), "exists redis k"),
		"file":          byCommand(s, "exists redis k --config leader.toml"),
		"guest":         byCommand(s, "wasm run --bucket-map =redis --invoke hello --read leader", guest),
		"Redis GET":     byRedis("GET k"),
		"Redis MGET":    byRedis("MGET k other"),
		"Redis EXISTS":  byRedis("EXISTS k"),
		"Redis KEYS":    byRedis("KEYS *"),
		"HTTP get":      byHTTP("GET", "/keys/k?read=leader", ""),
		"HTTP get-many": byHTTP("POST", ":get-many?read=leader", `["k"]`),
		"HTTP keys":     byHTTP("GET", "/keys?read=leader", ""),
	} {
		if leader, followers := keysServed(t, httpPort, read); leader == 0 || followers != 0 {
			t.Errorf("%s: the leader served %v keys and the followers %v, want only the leader", name, leader, followers)
		}
	}
	for name, read := range map[string]func(node int){
		"command":      byCommand(s, "exists redis k"),
		"guest":        byCommand(s, "wasm run --bucket-map =redis --invoke hello", guest),
		"HTTP request": byHTTP("POST", ":get-many", `["k"]`),
	} {
		testkit.Await(t, "by default, a follower serves the "+name, func() bool {
			_, followers := keysServed(t, httpPort, read)
			return followers > 0
		})
	}
	if leased := metricOfNodes(t, httpPort, "manykv_read_lease_total"); leased != [3]float64{} {
		t.Errorf("%v reads relied on a lease, want none", leased)
	}
}

// keysServed calls read with a follower of shard 1, and returns how many keys the nodes served
// meanwhile. It starts over after an election.
func keysServed(t *testing.T, httpPort int, read func(node int)) (byLeader, byFollowers float64) {
	t.Helper()
	const term, keys = `manykv_shard_term{shard="1"}`, "manykv_request_keys_total"
	testkit.Await(t, "a read without an election", func() bool {
		terms := metricOfNodes(t, httpPort, term)
		leads := metricOfNodes(t, httpPort, `manykv_shard_leader{shard="1"}`)
		leader := slices.Index(leads[:], 1)
		if leader < 0 || slices.Min(terms[:]) != slices.Max(terms[:]) {
			return false
		}
		before := metricOfNodes(t, httpPort, keys)
		read((leader + 1) % 3)
		byFollowers = 0
		for node, after := range metricOfNodes(t, httpPort, keys) {
			if node == leader {
				byLeader = after - before[node]
			} else {
				byFollowers += after - before[node]
			}
		}
		return metricOfNodes(t, httpPort, term) == terms
	})
	return byLeader, byFollowers
}

// metricOfNodes returns, for each of three nodes, the sum of the series that begin with prefix.
func metricOfNodes(t *testing.T, httpPort int, prefix string) (sums [3]float64) {
	t.Helper()
	for node := range sums {
		_, text := fetch(t, fmt.Sprintf("http://%s:%d/metrics", loopback, httpPort+node))
		for line := range strings.SplitSeq(text, "\n") {
			if strings.HasPrefix(line, prefix) {
				value, err := strconv.ParseFloat(line[strings.LastIndex(line, " ")+1:], 64)
				testkit.Must(t, err)
				sums[node] += value
			}
		}
	}
	return sums
}
