package cluster

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
)

func TestAnExpiringIncrementGivesOnlyNewKeysItsTTL(t *testing.T) {
	t.Parallel()
	for _, version := range []int{kv.IncrementForVersion - 1, kv.IncrementForVersion} {
		c, cl := clusterAt(t, version)
		for i, b := range []*client.Bucket{bucket(t, cl, "counters"), c.through(0, "counters")} {
			ctx, key := t.Context(), fmt.Sprint(i)
			sum, err := b.Expiring(time.Hour).Increment(ctx, key, -2)
			if version < kv.IncrementForVersion {
				if exists, _ := b.Exists(ctx, key); exists || !errors.Is(err, kv.ErrInvalid) {
					t.Fatalf("format %d: got %v for a new key, want a refusal", version, err)
				}
				testkit.Must(t, b.Expiring(time.Hour).Set(ctx, key, []byte("-2")))
			} else if sum != -2 || err != nil {
				t.Fatalf("got %d, %v for a new key, want -2", sum, err)
			}
			sum, err = b.Expiring(24*time.Hour).Increment(ctx, key, 5)
			testkit.Must(t, err)
			items, err := b.Items(ctx, []string{key})
			testkit.Must(t, err)
			if ttl := items[0].TTL; sum != 3 || ttl < time.Hour/2 || ttl > time.Hour {
				t.Errorf("format %d: got %d with a TTL of %v, want 3 with the first TTL", version, sum, ttl)
			}
		}
	}
}

func TestACounterStartsOverWhenItHasExpired(t *testing.T) {
	t.Parallel()
	_, cl := clusterAt(t, kv.IncrementForVersion)
	b := bucket(t, cl, "counters").Expiring(50 * time.Millisecond)
	for range 2 {
		if sum, err := b.Increment(t.Context(), "k", 1); sum != 1 || err != nil {
			t.Fatalf("got %d, %v, want 1", sum, err)
		}
		testkit.Eventually(t, func() string {
			if exists, err := b.Exists(t.Context(), "k"); exists || err != nil {
				return fmt.Sprintf("the counter has not expired: %v", err)
			}
			return ""
		})
	}
}
