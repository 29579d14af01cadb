//go:build linux

package upgrade

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/jepsen/testbed"
)

// idempotencyKeys sends each increment to all nodes at once, throughout a rolling upgrade and the change of format.
// After each step, it also repeats earlier ones. The n-th increment must always return n.
func (p *pair) idempotencyKeys(t *testing.T) {
	c := formIn(t, testbed.Setup{Program: p.release, Dir: t.TempDir(), Nodes: nodes, API: true})
	asking := dial(t, c, testbed.AnyNode)
	rise(t, asking, codec.OldestVersion)
	testkit.Must(t, asking.CreateBucket(t.Context(), "keyed"))
	everywhere := func(n int64) {
		var attempts sync.WaitGroup
		for _, node := range c.Nodes {
			attempts.Go(func() {
				// Only responses that a new node has recorded have the sum as a string, too.
				got := strings.Replace(keyedIncrement(t.Context(), node.API, n), fmt.Sprintf(`,"value_text":"%d"`, n), "", 1)
				if want := fmt.Sprintf("200 {\"value\":%d}\n", n); got != want {
					t.Errorf("increment %d through %s: got %q, want %q", n, node.API, got, want)
				}
			})
		}
		attempts.Wait()
	}
	var made atomic.Int64
	var writing sync.WaitGroup
	running, stop := context.WithCancel(t.Context())
	defer writing.Wait()
	defer stop()
	writing.Go(func() {
		for running.Err() == nil && !t.Failed() {
			everywhere(made.Load() + 1)
			made.Add(1)
		}
	})
	var earlier []int64
	repeat := func() {
		earlier = append(earlier, made.Load()+1) // the one in progress
		testkit.EventuallyWithin(t, catchUpTime, func() string {
			if made.Load() < earlier[len(earlier)-1]+someWrites && !t.Failed() {
				return "the increments do not continue"
			}
			return ""
		})
		for _, n := range earlier {
			everywhere(n)
		}
	}
	repeat()
	for i, node := range c.Nodes {
		testkit.Must(t, testbed.Update(node, p.today, i == 1))
		repeat()
	}
	rise(t, asking, codec.NewestVersion)
	repeat()
	stop()
	writing.Wait()
	if sum, err := route(t, c, testbed.AnyNode, "keyed").Bucket.Increment(t.Context(), "n", 0); sum != made.Load() || err != nil {
		t.Errorf("the sum is %d, %v, want %d", sum, err, made.Load())
	}
	t.Logf("%d increments; repeated: %v", made.Load(), earlier)
}

// keyedIncrement sends the n-th increment to a node until it has a final response, and returns its status and body.
func keyedIncrement(ctx context.Context, addr string, n int64) (got string) {
	ctx, cancel := context.WithTimeout(ctx, catchUpTime)
	defer cancel()
	for again := true; again; again = wait.For(ctx, 20*time.Millisecond) {
		request, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+addr+"/v1/buckets/keyed:increment", strings.NewReader(`{"key":"n"}`))
		if err != nil {
			return err.Error()
		}
		request.Close = true
		request.Header.Set("Idempotency-Key", fmt.Sprint(n))
		response, err := http.DefaultClient.Do(request)
		if err != nil {
			got = err.Error()
			continue
		}
		body, err := io.ReadAll(response.Body)
		got = fmt.Sprintf("%d %s", response.StatusCode, body)
		if response.Body.Close() == nil && err == nil && response.StatusCode < http.StatusInternalServerError {
			break
		}
	}
	return got
}
