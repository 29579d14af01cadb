package kvtest_test

import (
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/kvtest"
)

func TestRetryCompletesTheResultsOfBatches(t *testing.T) {
	eachRound(t, func(c *kvtest.Cluster, cl *client.Client, b *client.Bucket, round string) {
		var increments []kv.Increment
		var swaps []kv.Swap
		for i := range 120 { // each key twice
			increments = append(increments, kv.Increment{Key: fmt.Sprint("n", round, "-", i/2), Delta: int64(i / 2)})
			swaps = append(swaps, kv.Swap{Key: fmt.Sprint("s", round, "-", i/2), Value: fmt.Append(nil, i)})
		}
		swaps[0].Value, swaps[1].Value = make([]byte, 300<<10), make([]byte, 400<<10)
		lose := c.LoseNextAnswer
		if round > "5" {
			lose = c.LoseNextRequest
		}
		retry := func(failed error, key string) {
			if round == "2" || round == "7" {
				c.Heal() // or the fault would also hit the new shard
				child, err := cl.SplitShard(t.Context(), c.Shard(b, key))
				testkit.Must(t, err)
				testkit.Await(t, "the shard has split", func() bool {
					m, err := cl.Nodes(t.Context())
					return err == nil && m.Group(child) != nil
				})
			}
			_, err := cl.Retry(t.Context(), fmt.Errorf("wrapped: %w", failed))
			testkit.Must(t, err)
			_, err = cl.Retry(t.Context(), failed) // must not spoil the results
			wantError(t, err, kv.ErrInvalid)
		}
		lose(increments[0].Key)
		sums, err := b.IncrementMany(t.Context(), increments)
		wantError(t, sums[0].Err, kv.ErrUnknown)
		retry(err, increments[0].Key)
		lose(swaps[0].Key)
		versions, err := b.CompareAndSwapMany(t.Context(), swaps)
		wantError(t, versions[0].Err, kv.ErrUnknown)
		if got := 2*len(kv.NotApplied(err, swaps)) + len(kv.Unknown(err, swaps)); got != len(swaps) {
			t.Fatalf("conflicts do not count as not applied: %v", err)
		}
		retry(err, swaps[0].Key)
		for i := 0; i < len(swaps); i += 2 {
			if sums[i] != (kv.IncrementResult{Sum: int64(i / 2)}) || sums[i+1] != (kv.IncrementResult{Sum: int64(i)}) {
				t.Fatalf("%v returned %v", increments[i:i+2], sums[i:i+2])
			}
			wantValue(t, b, increments[i].Key, fmt.Sprint(i))
			value, version, _, err := b.GetVersion(t.Context(), swaps[i].Key)
			testkit.Must(t, err)
			if versions[i] != (kv.SwapResult{Version: version}) || string(value) != string(swaps[i].Value) {
				t.Fatalf("swap %d returned %v, but the key has version %d and %.20q", i, versions[i], version, value)
			}
			wantError(t, versions[i+1].Err, kv.ErrConflict)
		}
	})
}

func TestBatchesDecideEachKey(t *testing.T) {
	c, ctx := kvtest.StartCluster(t, kvtest.Config{Nodes: 1}), t.Context()
	b := c.Bucket("b")
	testkit.Must(t, errors.Join(b.Set(ctx, "text", []byte("x")), b.Set(ctx, "old", []byte("1"))))
	b = b.Expiring(time.Hour)
	sums, err := b.IncrementMany(ctx, []kv.Increment{{Key: "text"}, {Key: "old", Delta: math.MaxInt64}, {Key: "old", Delta: -3}, {Key: "new"}})
	testkit.Must(t, errors.Join(err, sums[2].Err, sums[3].Err))
	wantError(t, sums[0].Err, kv.ErrInvalid)
	wantError(t, sums[1].Err, kv.ErrInvalid)

	large := make([]kv.Swap, 2*codec.MaxCallResults-8) // more values in pieces than one call can have
	for i := range large {
		large[i] = kv.Swap{Key: fmt.Sprint("{a}", i), Value: make([]byte, kv.MaxCommandBytes)}
	}
	versions, err := c.RedisBucket(0).CompareAndSwapMany(ctx, large)
	testkit.Must(t, errors.Join(err, versions[len(large)-1].Err))

	c.LoseNextAnswer()
	versions, failed := b.CompareAndSwapMany(ctx, []kv.Swap{{Key: "claimed"}})
	c.FillDisks()
	_, err = c.Client().Retry(ctx, failed)
	testkit.Must(t, errors.Join(err, versions[0].Err))
	sums, err = b.IncrementMany(ctx, []kv.Increment{{Key: "old", Delta: 1}})
	wantError(t, err, kv.ErrNoSpace)
	wantError(t, sums[0].Err, kv.ErrNoSpace)
	sums, _ = b.IncrementMany(ctx, make([]kv.Increment, 10_001))
	wantError(t, sums[0].Err, kv.ErrTooLarge)

	items, err := b.Items(ctx, []string{"old", "new", "claimed"})
	testkit.Must(t, err)
	if string(items[0].Value) != "-2" || items[0].TTL != 0 || items[1].TTL == 0 || items[2].TTL == 0 {
		t.Errorf("got %+v, %+v and %+v, want -2, and TTLs only for new keys", items[0], items[1], items[2])
	}
}

func TestHTTPBatchesApplyOnce(t *testing.T) {
	c := kvtest.StartCluster(t, kvtest.Config{})
	b, sent := c.Bucket("b"), 0
	post := func(verb, key, body string, status int, want string) http.Header {
		t.Helper()
		sent++
		q, err := http.NewRequestWithContext(t.Context(), http.MethodPost, c.Node(sent%3).URL()+"/v1/buckets/b:"+verb, strings.NewReader(body))
		testkit.Must(t, err)
		q.Close = true
		q.Header.Set("Idempotency-Key", key)
		r, err := http.DefaultClient.Do(q)
		testkit.Must(t, err)
		defer r.Body.Close()
		if got, _ := io.ReadAll(r.Body); r.StatusCode != status || !strings.Contains(string(got), want) {
			t.Fatalf("got %d %.300s, want %d with %s", r.StatusCode, got, status, want)
		}
		return r.Header
	}
	times := func(n int, element string) string { return "[" + strings.Repeat(element+",", n-1) + element + "]" }
	for _, call := range []struct{ verb, element, want string }{
		{"increment-many", `{"key":"n"}`, `{"value":500,"value_text":"500"}]`},
		{"compare-and-swap-many", `{"key":"s","if_version":0,"value":"x"}`, `[{"version":`},
	} {
		body := times(500, call.element)
		c.LoseNextAnswer()
		post(call.verb, call.verb, body, 504, `"results":[{"code":"unknown"}`)
		post(call.verb, call.verb, body, 200, call.want)
		if post(call.verb, call.verb, body, 200, call.want).Get("Idempotent-Replayed") == "" {
			t.Errorf("the response to %s was not stored", call.verb)
		}
	}
	post("increment-many", "1", `[{"key":"s"},{"key":"zero","delta":0}]`, 200, `[{"code":"invalid"},{"value":0,"value_text":"0"}]`)
	post("increment-many", "2", `[]`, 200, `"results":[]`)
	post("increment-many", "3", `[{"key":"n"},{}]`, 400, "without")
	post("increment-many", "4", times(10_001, `{"key":"n"}`), 413, "at most 10000")
	post("compare-and-swap-many", "5", `[{"key":"n","value":"x"}]`, 400, "if_version")
	for i, body := range []string{
		`null`, `"n"`, `[null]`, `[{"key":"n"}`, `[{"key":"n"}]]`, `[{"key":"n","ttl":1}]`,
		`[{"key":"n","delta":1.5}]`, `[{"key":"n","delta":9223372036854775808}]`,
	} {
		post("increment-many", fmt.Sprint("bad", i), body, 400, "invalid")
	}
	post("compare-and-swap-many", "6", `[{"key":"t","if_version":0,"value":"x","ttl":-1}]`, 400, "invalid")
	post("increment-many", "7", `[{"key":"low","delta":-9223372036854775808}]`, 200, "-9223372036854775808")
	largest := times(10_000, `{"key":"low"}`) // its receipt is stored in pieces
	post("increment-many", "8", largest, 200, `-9223372036854765808,"value_text":"-9223372036854765808"}]`)
	if post("increment-many", "8", largest, 200, `-9223372036854765808,"value_text":"-9223372036854765808"}]`).Get("Idempotent-Replayed") == "" {
		t.Error("the largest response was not stored")
	}
	wantValue(t, b, "n", "500")
}
