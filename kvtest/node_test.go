package kvtest_test

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/manykv/manykv/internal/resp"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/kvtest"
)

// wantReply sends a Redis command, and checks how its reply or error begins.
func wantReply(t *testing.T, n *kvtest.Node, command, want string) {
	t.Helper()
	conn, err := net.Dial("tcp", n.RedisAddr())
	testkit.Must(t, err)
	defer conn.Close()
	reply, err := resp.NewConn(conn, 1<<20).Do(strings.Fields(command)...)
	if err != nil {
		reply = err
	}
	if got := fmt.Sprint(reply); !strings.HasPrefix(got, want) {
		t.Fatalf("%s: got %s, want %s", command, got, want)
	}
}

func TestRedisClientsSeeFaults(t *testing.T) {
	t.Parallel()
	const unknown = "ERR the write may or may not have been applied"
	c := kvtest.StartCluster(t, kvtest.Config{Timeout: time.Hour})
	b := c.RedisBucket(0)
	for i := range 3 {
		n, round := c.Node(i), fmt.Sprint(i+1)
		for _, command := range []string{"INCR n", "SET s 1", "APPEND s 2", "HINCRBY h f 1", "MSET x 1 y 2", "EXPIRE x 1000", "DEL x y"} {
			c.LoseNextRequest()
			wantReply(t, n, command, unknown)
			c.LoseNextAnswer()
			wantReply(t, n, command, unknown)
		}
		wantValue(t, b, "n", round)
		wantValue(t, b, "s", "12")
		c.FailShard(b, "a")
		wantReply(t, n, "MSET {a}1 1 b "+round, "TRYAGAIN")
		wantReply(t, n, "GET a", "TRYAGAIN")
		c.Heal()
		c.FillDisks()
		wantReply(t, n, "SET b 0", "OOM")
		c.Heal()
		wantValue(t, b, "{a}1", "")
		wantValue(t, b, "b", "") // the database has one slot, so MSET has failed as a whole
	}
}

func TestHTTPClientsSeeFaults(t *testing.T) {
	t.Parallel()
	c := kvtest.StartCluster(t, kvtest.Config{Timeout: time.Hour})
	b := c.Bucket("counts")
	increment := func(node int, idempotencyKey string, want int) {
		t.Helper()
		url := c.Node(node).URL() + "/v1/buckets/counts:increment"
		request, err := http.NewRequestWithContext(t.Context(), http.MethodPost, url, strings.NewReader(`{"key":"n"}`))
		testkit.Must(t, err)
		if idempotencyKey != "" {
			request.Header.Set("Idempotency-Key", idempotencyKey)
		}
		response, err := http.DefaultClient.Do(request)
		testkit.Must(t, err)
		defer response.Body.Close()
		if body, _ := io.ReadAll(response.Body); response.StatusCode != want {
			t.Fatalf("got %s %s, want %d", response.Status, body, want)
		}
	}
	c.LoseNextAnswer()
	increment(0, "", http.StatusGatewayTimeout)
	c.LoseNextAnswer()
	increment(1, "once", http.StatusGatewayTimeout)
	wantValue(t, b, "n", "2")
	increment(2, "once", http.StatusOK)
	c.FillDisks()
	increment(0, "", http.StatusInsufficientStorage)
	c.FailShard(b, "n")
	increment(0, "", http.StatusServiceUnavailable)
	c.Heal()
	wantValue(t, b, "n", "2")
}

func TestFullDisksTellHTTPClientsHowToDelete(t *testing.T) {
	t.Parallel()
	c := kvtest.StartCluster(t, kvtest.Config{})
	b := c.Bucket("logs")
	testkit.Must(t, b.Set(t.Context(), "old", []byte("1")))
	remove := func(header http.Header, status int, text string) {
		t.Helper()
		request, err := http.NewRequestWithContext(t.Context(), http.MethodDelete, c.Node(0).URL()+"/v1/buckets/logs/keys/old", nil)
		testkit.Must(t, err)
		request.Header = header
		response, err := http.DefaultClient.Do(request)
		testkit.Must(t, err)
		defer response.Body.Close()
		if body, _ := io.ReadAll(response.Body); response.StatusCode != status || !strings.Contains(string(body), text) {
			t.Fatalf("got %s %s, want %d and %q", response.Status, body, status, text)
		}
	}
	c.FillDisks()
	remove(http.Header{"Idempotency-Key": {"once"}}, http.StatusInsufficientStorage, "send deletes without one")
	wantValue(t, b, "old", "1")
	remove(http.Header{}, http.StatusNoContent, "")
	wantValue(t, b, "old", "")
}

func TestStopAndRestart(t *testing.T) {
	testkit.Slow(t)
	t.Parallel()
	c := kvtest.StartCluster(t, kvtest.Config{})
	b := c.RedisBucket(0)
	c.Node(0).Stop()
	wantReply(t, c.Node(1), "INCR n", "1")
	c.Node(1).Stop()
	ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
	defer cancel()
	_, _, err := b.Get(ctx, "n")
	wantError(t, err, kv.ErrUnavailable)
	c.Node(0).Restart()
	wantValue(t, b, "n", "1")
	c.Heal()
	wantReply(t, c.Node(1), "INCR n", "2")
}

func TestIsolate(t *testing.T) {
	testkit.Slow(t)
	t.Parallel()
	c := kvtest.StartCluster(t, kvtest.Config{})
	b := c.RedisBucket(0)
	old := c.Leader(b, "n")
	old.Isolate()
	c.LoseNextAnswer() // it must outlast the attempt on the old leader
	_, err := b.Increment(t.Context(), "n", 1)
	wantError(t, err, kv.ErrUnknown)
	wantValue(t, b, "n", "1")
	if c.Leader(b, "n") == old {
		t.Fatal("the isolated node still leads")
	}
	wantReply(t, old, "PING", "PONG")
	c.Heal()
	wantReply(t, old, "INCR n", "2")
}

func TestSlow(t *testing.T) {
	t.Parallel()
	const delay = 100 * time.Millisecond
	c := kvtest.StartCluster(t, kvtest.Config{})
	wantReply(t, c.Node(0), "INCR n", "1")
	c.Node(0).Slow(delay)
	began := time.Now()
	wantReply(t, c.Node(0), "INCR n", "2")
	if took := time.Since(began); took < 2*delay {
		t.Errorf("a write took %v, want at least a round trip of %v", took, 2*delay)
	}
}

// fatalRecorder is a test whose Fatalf only ends the goroutine.
type fatalRecorder struct {
	testing.TB
	message string
}

func (r *fatalRecorder) Fatalf(format string, args ...any) {
	r.message = fmt.Sprintf(format, args...)
	runtime.Goexit()
}

func TestMistakesFailTheTest(t *testing.T) {
	t.Parallel()
	r := &fatalRecorder{TB: t}
	c := kvtest.StartCluster(r, kvtest.Config{Nodes: 1})
	foreign := kvtest.StartCluster(t, kvtest.Config{Nodes: 1}).Bucket("files")
	for want, mistake := range map[string]func(){
		"17 nodes, want 1 to 16":     func() { kvtest.StartCluster(r, kvtest.Config{Nodes: 17}) },
		"a timeout of -1ns":          func() { kvtest.StartCluster(r, kvtest.Config{Timeout: -1}) },
		"node 1, want 0 to 0":        func() { c.Node(1) },
		"Slow(-1ns)":                 func() { c.Node(0).Slow(-1) },
		"LoseNextAnswers(0)":         func() { c.LoseNextAnswers(0) },
		"nothing to deliver":         func() { c.DelayNextRequest()() },
		"AdvanceTime(-1ns)":          func() { c.AdvanceTime(-1) },
		"belongs to another cluster": func() { c.FailShard(foreign, "k") },
	} {
		var call sync.WaitGroup
		call.Go(mistake)
		call.Wait()
		if !strings.Contains(r.message, want) {
			t.Errorf("got %q, want %q", r.message, want)
		}
	}
}

// BenchmarkStartCluster measures the time until every shard has taken a write. Use -benchtime 1x with
// -count, because clusters run until their benchmark ends.
func BenchmarkStartCluster(b *testing.B) {
	for b.Loop() {
		c := kvtest.StartCluster(b, kvtest.Config{})
		testkit.Must(b, c.Bucket("files").SetMany(b.Context(), batch("v")))
	}
}
