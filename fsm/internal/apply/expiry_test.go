package apply

import (
	"fmt"
	"testing"
	"time"

	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// TestPeriodsAreBeforeTheExpiry: a row is never filed after the expiry, nor at a time that has passed.
func TestPeriodsAreBeforeTheExpiry(t *testing.T) {
	for _, ttl := range []uint64{1, 100, 2047, 2048, 5000, 1 << 20, uint64(kv.MaxTTL / time.Millisecond)} {
		for _, now := range []uint64{0, 1, 1000, 1 << 40} {
			for i := range 100 {
				hash := sharding.HashString(1, fmt.Sprint(i))
				if due := periodBefore(now+ttl, ttl, hash); due > now+ttl || due <= now || now+ttl-due > ttl/8 {
					t.Fatalf("an end at %d, %d ms away, is filed at %d", now+ttl, ttl, due)
				}
			}
		}
	}
}
