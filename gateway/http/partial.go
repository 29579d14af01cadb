package httpapi

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/internal/resend"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// maxPartialSeconds only keeps the number in range: Config.Timeout still limits each read.
const maxPartialSeconds = 3600

// errPartialOver is the cause when the time of a partial read has run out.
var errPartialOver = fmt.Errorf("%w: %w: partial_after has passed", kv.ErrUnavailable, context.DeadlineExceeded)

// partialRead is the state of a get-many that has a deadline, and marks the keys that it cannot read.
//
// A large request is read in parts. If the first waited until the deadline for a shard that is down, no time would remain for
// the others. So only the last part may use more than half of the remaining time, and no part asks a shard that has failed.
type partialRead struct {
	deadline time.Time
	newest   func() *sharding.Map
	failed   map[sharding.Shard]error
	failure  error // why no key can be read, if so
}

// beginPartial sets c.partial if the request has the parameter.
func (c *request) beginPartial() error {
	if !c.query.Has(partialAfter.name) {
		return nil
	}
	text := c.query.Get(partialAfter.name)
	n, err := strconv.ParseFloat(text, 64)
	if err != nil || !(n > 0 && n <= maxPartialSeconds) {
		return fmt.Errorf("%w: %s is %.40q, want seconds, more than 0 and at most %d", kv.ErrInvalid, partialAfter.name, text, maxPartialSeconds)
	}

	deadline := time.Now().Add(time.Duration(n * float64(time.Second)))
	c.partial = &partialRead{deadline: deadline, newest: c.h.cfg.Store.Map, failed: make(map[sharding.Shard]error)}
	return nil
}

// read reads one part of the request's keys through states.
func (p *partialRead) read(
	ctx context.Context, bucket uint64, keys []string, last bool, states func(context.Context, []string) ([]coordinator.KeyState, error),
) ([]coordinator.KeyState, error) {
	if p.failure != nil {
		return allUnread(len(keys), p.failure)
	}
	if !last {
		var cancel func()
		ctx, cancel = context.WithTimeoutCause(ctx, time.Until(p.deadline)/2, errPartialOver)
		defer cancel()
	}

	asked, skipped := p.divide(bucket, keys)
	found, err := states(ctx, resend.Pick(keys, asked))
	unread, ok := errors.AsType[*coordinator.UnreadError](err)
	switch {
	case err != nil && !isTemporary(err):
		return nil, err
	case err != nil && !ok:
		found, unread = allUnread(len(asked), err)
	}

	all := make([]coordinator.KeyState, len(keys))
	for n, i := range asked {
		all[i] = found[n]
	}
	if unread != nil {
		m := p.newest()
		for _, n := range unread.Keys {
			skipped.Keys, skipped.Err = append(skipped.Keys, asked[n]), unread.Err
			if m != nil && kv.CodeOf(unread.Err) == kv.CodeUnavailable { // a lack of memory is not the shard's fault
				p.failed[m.ShardOfKey(bucket, keys[asked[n]])] = unread.Err
			}
		}
	}
	if len(skipped.Keys) == 0 {
		return all, nil
	}
	return all, skipped
}

// divide returns the positions of the keys to ask for, and an error with those whose shards have failed.
func (p *partialRead) divide(bucket uint64, keys []string) (asked []int, skipped *coordinator.UnreadError) {
	asked, skipped = make([]int, 0, len(keys)), new(coordinator.UnreadError)
	m := p.newest()
	for i, key := range keys {
		var failure error
		if len(p.failed) > 0 {
			failure = p.failed[m.ShardOfKey(bucket, key)]
		}
		if failure == nil {
			asked = append(asked, i)
		} else {
			skipped.Keys, skipped.Err = append(skipped.Keys, i), failure
		}
	}
	return asked, skipped
}

// isTemporary reports whether a read that has failed may succeed later.
func isTemporary(err error) bool {
	code := kv.CodeOf(err)
	return code == kv.CodeUnavailable || code == kv.CodeBusy
}

// allUnread returns the result of a read of n keys that has failed as a whole.
func allUnread(n int, err error) ([]coordinator.KeyState, *coordinator.UnreadError) {
	unread := &coordinator.UnreadError{Keys: make([]int, n), Err: err}
	for i := range unread.Keys {
		unread.Keys[i] = i
	}
	return make([]coordinator.KeyState, n), unread
}

// unreadElements returns the elements for the keys that a read has not read, by position. failed may be nil.
func unreadElements(keys []string, failed *coordinator.UnreadError) map[int]*Found {
	if failed == nil {
		return nil
	}
	code := kinds[kv.CodeOf(failed)].code
	elements := make(map[int]*Found, len(failed.Keys))
	for _, i := range failed.Keys {
		elements[i] = &Found{Key: &keys[i], Unread: code}
	}
	return elements
}
