package workload

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/kv"
)

const (
	// contendedKey is the key of the task watching that many calls write at once.
	contendedKey = "contended"
	// contenders is the number of these calls: enough for some of them to share a request and a log entry.
	contenders = 5
	// contendPace is how often they start.
	contendPace = 200 * time.Millisecond
)

var errSharedVersion = errors.New("two values have the same version")

// versions has the value that readers and watchers saw for each version of contendedKey. It is safe for concurrent
// use.
type versions struct{ values sync.Map }

// saw records a value. It returns an error if anyone saw another value with that version.
func (v *versions) saw(version uint64, value []byte) error {
	if first, _ := v.values.LoadOrStore(version, string(value)); first != string(value) {
		return fmt.Errorf("%w: key %s has %q and %q with version %d", errSharedVersion, contendedKey, first, value, version)
	}
	return nil
}

// contend writes contendedKey several times in one log entry, and reads it, until running ends.
func (v *versions) contend(ctx, running context.Context, c *caller) error {
	written := 0
	return c.repeat(ctx, running, contendPace, func() error {
		return c.call(ctx, longestCall, false, func(ctx context.Context, b *client.Bucket) error {
			var all errgroup.Group
			for i := range contenders {
				batch := make([]kv.Pair, 1+i%2) // some name the key twice
				for n := range batch {
					written++
					batch[n] = kv.Pair{Key: contendedKey, Value: fmt.Append(nil, written)}
				}
				all.Go(func() error { return b.SetMany(ctx, batch) })
			}
			if err := all.Wait(); err != nil {
				return err
			}
			value, version, _, err := b.GetVersion(ctx, contendedKey)
			if err != nil {
				return err
			}
			return v.saw(version, value)
		})
	})
}
