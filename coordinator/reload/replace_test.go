package reload

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

type bucket interface{ Bucket[bucket] }

// warmingClient is a cluster whose caches are ready at some time. It answers after at most 5 s.
type warmingClient struct {
	Client[bucket]
	ready time.Time
}

func (c warmingClient) WarmReplacement(context.Context, bucket, string) error {
	time.Sleep(min(time.Until(c.ready), 5*time.Second))
	return nil
}

func TestAReplacementWaitsForTheCaches(t *testing.T) {
	for needed, want := range map[time.Duration]time.Duration{0: 0, 17 * time.Second: 17 * time.Second, time.Hour: maxWarming} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			r := &replacement[bucket]{client: warmingClient{ready: began.Add(needed)}, exists: true}
			r.warm(t.Context())
			if got := time.Since(began); got != want {
				t.Errorf("the caches need %v: it has waited for %v, want %v", needed, got, want)
			}
		})
	}
}
