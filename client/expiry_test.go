package client_test

import (
	"testing"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
)

func TestTTLsBelowAMillisecondAreRefused(t *testing.T) {
	ctx, plain := t.Context(), openReal(t, false, kv.Limits{}).b
	const key = "no unit"
	b, pairs := plain.Expiring(3600), []kv.Pair{{Key: key}}
	w := b.NewWriter(client.WriterConfig{})
	defer w.Close()
	swaps, swapErr := b.CompareAndSwapMany(ctx, []kv.Swap{{Key: key}})
	sums, sumErr := b.IncrementMany(ctx, []kv.Increment{{Key: key}})
	for name, err := range map[string]error{
		"Set":                 b.Set(ctx, key, nil),
		"SetMany":             b.SetMany(ctx, pairs),
		"SetBulk":             b.SetBulk(ctx, pairs),
		"Writer":              w.Set(ctx, key, nil),
		"Increment":           errorOf(b.Increment(ctx, key, 1)),
		"IncrementMany":       sumErr,
		"a sum":               sums[0].Err,
		"CompareAndSwap":      errorOf(b.CompareAndSwap(ctx, key, 0, nil)),
		"CompareAndSwapMany":  swapErr,
		"a swap":              swaps[0].Err,
		"Update":              b.Update(ctx, key, func([]byte, bool) ([]byte, error) { return []byte("v"), nil }),
		"Change":              errorOf(b.Change(ctx, kv.Change{Key: key, Do: kv.ChangeSet})),
		"a change's own TTL":  errorOf(plain.Change(ctx, kv.Change{Key: key, Do: kv.ChangeSet, TTL: 3600})),
		"ChangeMany of a TTL": plain.ChangeMany(ctx, []kv.Change{{Key: key, Do: kv.ChangeTTL, TTL: time.Millisecond - 1}}),
	} {
		expectError(t, name, err, kv.ErrInvalid)
	}
	testkit.Must(t, plain.Expiring(time.Millisecond).Set(ctx, key, nil))
}

// A pair can be written back with its remaining TTL until it expires.
func TestRemainingTTLsAreAccepted(t *testing.T) {
	ctx, b := t.Context(), openReal(t, false, kv.Limits{}).b
	testkit.Must(t, b.Expiring(20*time.Millisecond).Set(ctx, "brief", nil))
	testkit.Await(t, "the pair to expire", func() bool {
		item := must(b.Items(ctx, []string{"brief"}))[0]
		if item != nil {
			testkit.Must(t, b.Expiring(item.TTL).Set(ctx, "copy", nil))
			expectEqual(t, "the TTL is positive", item.TTL > 0, true)
		}
		return item == nil
	})
}
