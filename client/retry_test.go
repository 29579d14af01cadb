package client_test

import (
	"context"
	"errors"
	"testing"

	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/kvtest"
)

func TestSettle(t *testing.T) {
	t.Parallel()
	cluster := kvtest.StartCluster(t, kvtest.Config{Nodes: 1})
	ctx, c, b := t.Context(), cluster.Client(), cluster.Bucket("b")
	for _, other := range []error{nil, kv.ErrInvalid} {
		if _, err := c.Settle(ctx, other); err != other {
			t.Errorf("got %v, want %v", err, other)
		}
	}

	cluster.LoseNextAnswers(3)
	_, err := b.Increment(ctx, "n", 7)
	ended, cancel := context.WithCancel(ctx)
	cancel()
	if _, err = c.Settle(ended, err); !errors.Is(err, kv.ErrUnknown) || !errors.Is(err, context.Canceled) {
		t.Fatalf("with a context that has ended: got %v, want an unknown outcome", err)
	}
	if sum, err := c.Settle(ctx, err); sum != 7 || err != nil {
		t.Errorf("got %d, %v; want 7", sum, err)
	}

	cluster.LoseNextAnswer()
	err = b.Set(ctx, "k", nil)
	c.Close()
	if _, err := c.Settle(ctx, err); kv.CodeOf(err) != kv.CodeUnknown {
		t.Errorf("after Close: got %v, want an unknown outcome", err)
	}
	cluster.RequireFired()
}
