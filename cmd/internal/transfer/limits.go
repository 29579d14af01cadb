package transfer

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/kv"
)

// Commands take their limits from the cluster. A transfer checks them itself, so that it can refuse
// or skip a pair before it sends anything, and name the setting.

// limitsTimeout bounds the delay that a hanging node adds to a command.
const limitsTimeout = 5 * time.Second

// LimitsOf returns a cluster's limits of keys and values, or zeros if they are unknown.
func LimitsOf(ctx context.Context, c *client.Client) kv.Limits {
	ctx, cancel := context.WithTimeout(ctx, limitsTimeout)
	defer cancel()
	limits, _ := c.NodeLimits(ctx) // the nodes check every write anyway
	return limits
}

// CheckChanges returns kv.ErrTooLarge if a key or a value exceeds the limits from LimitsOf.
func CheckChanges(limits kv.Limits, changes []kv.Change) error {
	for i := range changes {
		if err := CheckSizes(limits, len(changes[i].Key), int64(len(changes[i].Value))); err != nil {
			return fmt.Errorf("key %.64q: %w", changes[i].Key, err)
		}
	}
	return nil
}

// CheckSizes is CheckChanges for the sizes of one pair.
func CheckSizes(limits kv.Limits, keyBytes int, valueBytes int64) error {
	maxKey, maxValue := cmp.Or(limits.KeyBytes, kv.MaxKeyBytes), cmp.Or(limits.ValueBytes, kv.MaxValueBytes)
	switch {
	case keyBytes > maxKey:
		return fmt.Errorf("%w: a key of %d bytes, at most %d are allowed by the setting max_key_bytes",
			kv.ErrTooLarge, keyBytes, maxKey)
	case valueBytes > kv.MaxValueBytes: // no setting allows it
		return fmt.Errorf("%w: %d bytes, at most %d are allowed", kv.ErrTooLarge, valueBytes, maxValue)
	case valueBytes > int64(maxValue):
		return fmt.Errorf("%w: a value of %d bytes, at most %d are allowed by the setting max_value_bytes",
			kv.ErrTooLarge, valueBytes, maxValue)
	}
	return nil
}

// checkPair is CheckSizes, and also refuses a key that is not UTF-8.
func checkPair(limits kv.Limits, key string, size int64) error {
	return cmp.Or(CheckSizes(limits, len(key), size), kv.Limits{KeyBytes: kv.MaxKeyBytes}.CheckKey(key))
}
