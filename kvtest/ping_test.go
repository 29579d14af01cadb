package kvtest_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/kvtest"
)

func TestPingNeedsAQuorum(t *testing.T) {
	t.Parallel()
	c := kvtest.StartCluster(t, kvtest.Config{})
	cfg := c.ClientConfig()
	cfg.Through, cfg.Read = true, kv.Stale
	through, err := client.Open(t.Context(), cfg)
	testkit.Must(t, err)
	defer through.Close()
	pingAll := func(timeout time.Duration, want error) {
		t.Helper()
		for _, one := range []*client.Client{c.Client(), through} {
			ctx, cancel := context.WithTimeout(t.Context(), timeout)
			defer cancel()
			if err := one.Ping(ctx); !errors.Is(err, want) {
				t.Errorf("got %v, want %v", err, want)
			}
		}
	}

	c.Node(0).Stop()
	pingAll(testkit.Limit, nil)
	c.Node(1).Stop()
	pingAll(500*time.Millisecond, kv.ErrUnavailable)
	c.Heal()
	pingAll(testkit.Limit, nil)
}
