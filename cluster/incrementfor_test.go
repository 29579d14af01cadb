package cluster

import (
	"context"
	"errors"
	"fmt"
	"math"
	"testing"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/virtual"
	"github.com/manykv/manykv/kv"
)

func TestAnExpiringIncrementGivesOnlyNewKeysItsTTL(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		c, cl := singleNode(t)
		for i, b := range []*client.Bucket{bucket(t, cl, "counters"), c.through(0, "counters")} {
			ctx, key := t.Context(), fmt.Sprint(i)
			sum, err := b.Expiring(time.Hour).Increment(ctx, key, -2)
			if sum != -2 || err != nil {
				t.Fatalf("got %d, %v for a new key, want -2", sum, err)
			}
			sum, err = b.Expiring(24*time.Hour).Increment(ctx, key, 5)
			testkit.Must(t, err)
			items, err := b.Items(ctx, []string{key})
			testkit.Must(t, err)
			if ttl := items[0].TTL; sum != 3 || ttl < time.Hour/2 || ttl > time.Hour {
				t.Errorf("got %d with a TTL of %v, want 3 with the first TTL", sum, ttl)
			}
			for value, delta := range map[string]int64{"07": 1, "1": math.MaxInt64, "-1": math.MinInt64} {
				testkit.Must(t, b.Set(ctx, key, []byte(value)))
				if sum, err := b.Expiring(time.Hour).Increment(ctx, key, delta); !errors.Is(err, kv.ErrInvalid) {
					t.Errorf("%s + %d: got %d, %v, want a refusal", value, delta, sum, err)
				}
			}
		}
	})
}

// The counter expires in the middle of a series of increments.
func TestACounterStartsOverWhenItHasExpired(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		_, cl := singleNode(t)
		b := bucket(t, cl, "counters").Expiring(50 * time.Millisecond)
		for starts, last := 0, int64(0); starts < 4; {
			sum, err := b.Increment(t.Context(), "k", 1)
			if err != nil || sum != 1 && sum != last+1 {
				t.Fatalf("got %d, %v after %d", sum, err, last)
			}
			last = sum
			if sum > 1 {
				continue
			}
			starts++
			items, err := b.Items(t.Context(), []string{"k"})
			if err != nil || items[0] != nil && items[0].TTL == 0 {
				t.Fatalf("the new counter has no TTL: %v", err)
			}
		}
		testkit.Eventually(t, func() string {
			if exists, err := b.Exists(t.Context(), "k"); exists || err != nil {
				return fmt.Sprintf("the counter has not expired: %v", err)
			}
			return ""
		})
	})
}

func TestRetryReturnsTheSumOfAnExpiringIncrement(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		_, cl := singleNode(t)
		b := bucket(t, cl, "counters").Expiring(time.Hour)
		want := int64(-1)
		for timeout := 100 * time.Microsecond; timeout < 100*time.Millisecond; timeout += timeout / 10 {
			ctx, cancel := context.WithTimeout(t.Context(), timeout)
			sum, err := b.Increment(ctx, "k", -1)
			cancel()
			for retries := 0; errors.Is(err, kv.ErrUnknown); retries++ {
				if retries == 10 {
					t.Fatalf("a healthy cluster does not settle the write: %v", err)
				}
				sum, err = cl.Retry(t.Context(), err)
			}
			if err != nil {
				continue // not applied
			}
			if sum != want {
				t.Fatalf("got %d, want %d", sum, want)
			}
			want--
		}
	})
}
