package transfer

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/manykv/manykv/cmd/internal/transfer/transfertest"
	"github.com/manykv/manykv/kv"
)

// TestSmallerBatches: a cluster may allow less in a batch than transfers send.
func TestSmallerBatches(t *testing.T) {
	for _, ttl := range []time.Duration{0, time.Hour} {
		m := transfertest.New()
		m.Before = func(_, keys int) error {
			if keys > 300 {
				return fmt.Errorf("%w: a batch of %d keys", kv.ErrTooLarge, keys)
			}
			return nil
		}
		to := retryingSetter{m, Config{Timeout: time.Minute}, newWindow(1)}
		changes := make([]kv.Change, 1000)
		for i := range changes {
			changes[i] = kv.Change{Key: fmt.Sprint(i), Do: kv.ChangeSet, TTL: ttl}
		}
		if err := set(t.Context(), to, changes); err != nil || len(m.Values) != 1000 || m.Calls != 7 {
			t.Errorf("got %v and %d keys after %d calls, want 1000 after 4 that were written and 3 that were not", err, len(m.Values), m.Calls)
		}
		m.Before = func(int, int) error { return kv.ErrTooLarge }
		if err := set(t.Context(), to, changes); !errors.Is(err, kv.ErrTooLarge) {
			t.Errorf("a value that is too large alone: got %v", err)
		}
	}
}
