package workload

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/manykv/manykv/gateway/redis/realredis"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/jepsen/check"
)

// The model must agree with a real Redis server, and must notice if clients don't share one.
func TestTransactionsOnRedis(t *testing.T) {
	testkit.Slow(t)
	judge := func(addrs ...string) error {
		start := make(chan struct{})
		close(start)
		task := NewTransactions(addrs, 1, check.NewHistory().Now, start)
		ctx, cancel := context.WithTimeout(t.Context(), testkit.Limit)
		defer cancel()
		running, stop := context.WithTimeout(ctx, 2*time.Second)
		defer stop()
		testkit.Must(t, task.Run(ctx, running))
		figures, err := task.Check(t.TempDir())
		t.Log(task, figures)
		return err
	}
	testkit.Must(t, judge(realredis.Start(t)))
	if err := judge(realredis.Start(t), realredis.Start(t)); err == nil || strings.Contains(err.Error(), " 0 are not") {
		t.Errorf("two separate servers: got error %v, want a rejection", err)
	}
}
