package httpapi_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/manykv/manykv/coordinator"
	httpapi "github.com/manykv/manykv/gateway/http"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/virtual"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/kvtest"
)

func TestPartialReads(t *testing.T) {
	c := kvtest.StartCluster(t, kvtest.Config{Nodes: 1})
	b := c.Bucket("b")
	var up, down []string // keys of the shard that serves, and of the one that fails
	for i := 0; len(up) < 2 || len(down) < 2; i++ {
		if key := fmt.Sprint("k", i); c.Shard(b, key) == c.Shard(b, "k0") {
			up = append(up, key)
		} else {
			down = append(down, key)
		}
	}
	testkit.Must(t, b.Set(t.Context(), up[0], []byte("1")))
	testkit.Must(t, b.Set(t.Context(), down[0], []byte("2")))
	s, path := &site{t, c.Node(0).URL()}, "/v1/buckets/b"
	keys := fmt.Sprintf("[%q,%q,%q,%q,null]", up[0], down[0], up[1], down[1])
	s.expect("POST", path+":get-many?partial_after=60", keys, 200,
		fmt.Sprintf("[{\"key\":%q,\"value\":\"1\"},\n{\"key\":%q,\"value\":\"2\"},\nnull,\nnull,\nnull]\n", up[0], down[0]))

	c.FailShard(b, down[0])
	want := fmt.Sprintf("[{\"key\":%q,\"value\":\"1\"},\n{\"key\":%q,\"unread\":\"unavailable\"},\nnull,\n{\"key\":%q,\"unread\":\"unavailable\"},\nnull]\n",
		up[0], down[0], down[1])
	after := 25 * time.Millisecond
	testkit.Eventually(t, func() string { // a busy machine needs longer for the shard that serves
		after *= 2
		if got := s.ask("POST", fmt.Sprint(path, ":get-many?partial_after=", after.Seconds()), keys); got.body != want {
			return fmt.Sprintf("got %s %s, want %s", got.Status, got.body, want)
		}
		return ""
	})
	// The keys after the first 10,000 are read although those have used up the wait.
	many := "[" + strings.Repeat(fmt.Sprintf("%q,", down[0]), 10_000) + keys[1:]
	testkit.Eventually(t, func() string {
		after = min(2*after, 5*time.Second)
		if got := s.ask("POST", fmt.Sprint(path, ":get-many?partial_after=", after.Seconds()), many); !strings.HasSuffix(got.body, want[1:]) {
			return fmt.Sprintf("got %s and the end %s, want %s", got.Status, got.body[max(0, len(got.body)-200):], want)
		}
		return ""
	})
	c.Heal()

	// A copy must not turn an unread key into an empty value.
	s.expect("POST", path+":set-many", want, 400, "")
	s.expect("GET", path+"/keys/"+down[0], "", 200, "2")
	for _, wrong := range []string{"", "0", "-1", "true", "NaN", "1e99"} {
		s.expect("POST", path+":get-many?partial_after="+wrong, keys, 400, "want seconds")
	}
}

// withoutQuorum is a store whose lookups of buckets wait until they are given up.
type withoutQuorum struct{ *coordinator.Coordinator }

func (withoutQuorum) OpenBucket(ctx context.Context, _ string) (uint64, error) {
	<-ctx.Done()
	return 0, fmt.Errorf("%w: no quorum", kv.ErrUnavailable)
}

// withoutShard is a store in which the shard of one key does not answer.
type withoutShard struct {
	httpapi.Reads
	key string
}

func (w withoutShard) States(ctx context.Context, bucket uint64, keys []string, d coordinator.Detail, b *coordinator.Buffers) ([]coordinator.KeyState, error) {
	states, err := w.Reads.States(ctx, bucket, keys, d, b)
	unread := &coordinator.UnreadError{Err: kv.ErrUnavailable}
	m := node.Coordinator().Map()
	for i, key := range keys {
		if m.ShardOfKey(bucket, key) == m.ShardOfKey(bucket, w.key) {
			unread.Keys = append(unread.Keys, i)
		}
	}
	if err != nil || unread.Keys == nil {
		return states, err
	}
	<-ctx.Done()
	return states, unread
}

func TestPartialAfterLimitsTheWholeRequest(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		cfg := apiOf(t)
		b := newBucket(t)
		read := func(s *site, keys, want string) {
			t.Helper()
			began := time.Now()
			s.expect("POST", b+":get-many?partial_after=0.2", keys, 200, want, asLines)
			if took := time.Since(began); took < 100*time.Millisecond || took > 220*time.Millisecond {
				t.Errorf("the request took %v, want 0.1 to 0.2 s", took)
			}
		}
		const unread = `{"key":"down","unread":"unavailable"}` + "\n"

		lost := cfg
		lost.Store.Buckets = withoutQuorum{node.Coordinator()}
		read(serve(t, lost), `["down",null,"down"]`, unread+"null\n"+unread)

		// Each of 20 parts has a key of a shard that is down, and one that can be read.
		handle, err := node.Coordinator().OpenBucket(t.Context(), t.Name())
		testkit.Must(t, err)
		up := "k"
		for m := node.Coordinator().Map(); m.ShardOfKey(handle, up) == m.ShardOfKey(handle, "down"); {
			up += "k"
		}
		reads := cfg.Store.Reading(kv.Linearizable, nil)
		cfg.Store.Reading = func(kv.Level, func(time.Duration)) httpapi.Reads { return withoutShard{reads, "down"} }
		cfg.Limits.BatchKeys = 2
		s := serve(t, cfg)
		s.expect("PUT", b+"/keys/"+up, "1", 204, "")
		read(s, strings.Repeat("down\n"+up+"\n", 20), strings.Repeat(unread+`{"key":"`+up+`","value":"1"}`+"\n", 20))
		s.expect("POST", "/v1/buckets/none:get-many?partial_after=0.2", "k", 404, "no-such-bucket")
	})
}
