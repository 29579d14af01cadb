package kvtest_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/kvtest"
)

// prices is a bucket whose keys are "0", "1" and so on.
type prices struct {
	t *testing.T
	c *client.Client
}

// reload loads n pairs, and then calls last.
func (p prices) reload(ctx context.Context, n int, o client.ReloadOptions, last func(load *client.Bucket) error) error {
	return p.c.Reload(ctx, "prices", o, func(load *client.Bucket) error {
		pairs := make([]kv.Pair, n)
		for i := range pairs {
			pairs[i].Key = fmt.Sprint(i)
		}
		if err := load.SetBulk(ctx, pairs); err != nil || last == nil {
			return err
		}
		return last(load)
	})
}

func (p prices) want(pairs, buckets int) {
	p.t.Helper()
	b, err := p.c.Bucket(p.t.Context(), "prices")
	testkit.Must(p.t, err)
	if got, err := b.Count(p.t.Context(), ""); got != pairs || err != nil {
		p.t.Errorf("got %d pairs, %v, want %d", got, err, pairs)
	}
	if names, err := p.c.ListBuckets(p.t.Context()); len(names) != buckets || err != nil {
		p.t.Errorf("got the buckets %q, %v, want %d", names, err, buckets)
	}
}

func TestReload(t *testing.T) {
	p, ctx := prices{t, kvtest.Start(t)}, t.Context()
	options := kv.BucketOptions{Ordered: true, HashTags: true}
	testkit.Must(t, p.c.CreateBucketWith(ctx, "prices", options))
	testkit.Must(t, p.reload(ctx, 100, client.ReloadOptions{}, nil))
	if info, err := p.c.BucketInfo(ctx, "prices"); info.BucketOptions != options || err != nil {
		t.Errorf("got %+v, %v, want the options %+v", info, err, options)
	}
	for _, step := range []struct {
		pairs     int
		o         client.ReloadOptions
		want      error
		remaining int
	}{
		{89, client.ReloadOptions{}, client.ErrTooFewPairs, 100},
		{0, client.ReloadOptions{}, client.ErrTooFewPairs, 100},
		{0, client.ReloadOptions{MinPairs: "0"}, client.ErrTooFewPairs, 100},
		{100, client.ReloadOptions{MinPairs: "101"}, client.ErrTooFewPairs, 100},
		{100, client.ReloadOptions{MinPairs: "half"}, kv.ErrInvalid, 100},
		{100, client.ReloadOptions{KeepAs: "prices"}, kv.ErrInvalid, 100},
		{90, client.ReloadOptions{}, nil, 90},
		{45, client.ReloadOptions{MinPairs: "50%"}, nil, 45},
		{0, client.ReloadOptions{AllowEmpty: true}, nil, 0},
		{3, client.ReloadOptions{MinPairs: "0"}, nil, 3},
	} {
		if err := p.reload(ctx, step.pairs, step.o, nil); !errors.Is(err, step.want) {
			t.Errorf("%+v: got %v", step, err)
		}
		p.want(step.remaining, 1)
	}

	ending, cancel := context.WithCancel(ctx)
	defer cancel()
	if err := p.reload(ending, 5, client.ReloadOptions{}, func(*client.Bucket) error { cancel(); return nil }); !errors.Is(err, context.Canceled) {
		t.Errorf("got %v, want the context's error", err)
	}
	broken := errors.New("the source is broken")
	if err := p.reload(ctx, 5, client.ReloadOptions{}, func(*client.Bucket) error { return broken }); !errors.Is(err, broken) {
		t.Errorf("got %v, want %v", err, broken)
	}
	func() {
		defer func() {
			if got := recover(); got != broken {
				t.Errorf("got the panic %v, want %v", got, broken)
			}
		}()
		p.reload(ctx, 5, client.ReloadOptions{}, func(*client.Bucket) error { panic(broken) })
	}()
	p.want(3, 1)

	testkit.Must(t, p.reload(ctx, 4, client.ReloadOptions{KeepAs: "old"}, nil))
	if names, err := p.c.ListBuckets(ctx); !slices.Equal(names, []string{"old", "prices"}) {
		t.Errorf("got the buckets %q, %v, want the old contents too", names, err)
	}
}

func TestFaultsReachASwitch(t *testing.T) {
	c := kvtest.StartCluster(t, kvtest.Config{})
	cfg := c.ClientConfig()
	cfg.Through, cfg.Timeout = true, time.Minute
	through, err := client.Open(t.Context(), cfg)
	testkit.Must(t, err)
	defer through.Close()
	for i, p := range []prices{{t, c.Client()}, {t, through}} {
		n := 10 * (i + 1)
		testkit.Must(t, p.reload(t.Context(), n, client.ReloadOptions{}, nil))
		for _, step := range []struct {
			name           string
			minimum        string
			fault          func(load *client.Bucket)
			want           error
			pairs, buckets int
		}{
			{"a failed count", "", func(b *client.Bucket) { c.FailShard(b, "0") }, kv.ErrUnavailable, n, 1 + i},
			{"a failed shard", "0", func(b *client.Bucket) { c.FailShard(b, "0") }, kv.ErrUnavailable, n, 1 + i},
			{"a lost request", "", func(*client.Bucket) { c.LoseNextRequest() }, kv.ErrUnknown, n, 2 + i},
			{"a lost answer", "", func(*client.Bucket) { c.LoseNextAnswer() }, kv.ErrUnknown, n + 1, 2 + i},
		} {
			err := p.reload(t.Context(), n+1, client.ReloadOptions{MinPairs: step.minimum}, func(load *client.Bucket) error {
				step.fault(load)
				return nil
			})
			if !errors.Is(err, step.want) {
				t.Errorf("%s: got %v, want %v", step.name, err, step.want)
			}
			c.RequireFired()
			c.Heal()
			p.want(step.pairs, step.buckets)
		}
	}
}

func TestAnUnknownWriteToALoadLeavesNoDoubt(t *testing.T) {
	c := kvtest.StartCluster(t, kvtest.Config{Nodes: 1})
	p, ctx, own := prices{t, c.Client()}, t.Context(), errors.New("the source has failed too")
	testkit.Must(t, p.reload(ctx, 3, client.ReloadOptions{}, nil))
	err := p.reload(ctx, 5, client.ReloadOptions{}, func(load *client.Bucket) error {
		c.LoseNextAnswer("k")
		return errors.Join(own, load.Set(ctx, "k", nil))
	})
	if _, err = p.c.Settle(ctx, err); kv.CodeOf(err) != kv.CodeUnavailable || !errors.Is(err, own) {
		t.Errorf("got %v, want %v and the function's own error", err, kv.ErrUnavailable)
	}
	p.want(3, 1)
}
