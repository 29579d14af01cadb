package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/internal/resend"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// GetPartial is GetMany for callers that can use a part of the result. Each of keys is in exactly one of the three
// lists, which keep the order of keys: it was found, or it does not exist, or it could not be read. An unread key may
// exist. The error is nil only if no key is unread, and otherwise says why.
//
// It waits for an unavailable shard until the deadline, so give ctx the time that you can spare.
func (b *Bucket) GetPartial(ctx context.Context, keys []string) (found []kv.Pair, missing, unread []string, err error) {
	ctx, call := b.begin(ctx, "get-partial", len(keys))
	defer call.end(&err)
	if err := cmp.Or(b.c.checkOpen(), b.c.cfg.Limits.CheckKeys(keys)); err != nil {
		return nil, nil, slices.Clone(keys), err
	}
	unique, places := distinct(keys)
	r := newPartialRead(unique)
	err = b.do(ctx, b.level, func(handle uint64) error {
		clear(r.known) // an earlier attempt has read contents that were replaced
		if b.c.cfg.Through {
			return r.readByShard(ctx, b, handle)
		}
		return r.read(ctx, b.reads, handle, r.unread(0, len(unique)))
	})
	for i, pair := range repeat(r.pairs, places, b.c.cfg.Limits.AnswerBytes, pairValue) {
		place := i
		if places != nil {
			place = places[i]
		}
		switch {
		case !r.known[place]:
			unread = append(unread, keys[i])
		case pair == nil:
			missing = append(missing, keys[i])
		default:
			found = append(found, *pair)
		}
	}
	if len(unread) == 0 { // the last answer may have exceeded the limit
		return found, missing, nil, nil
	}
	return found, missing, unread, err
}

// partialRead collects the results of several attempts to read keys from the same contents.
type partialRead struct {
	keys  []string
	pairs []*kv.Pair
	known []bool // the key has been read, so a nil pair means that it is missing
}

func newPartialRead(keys []string) *partialRead {
	return &partialRead{keys: keys, pairs: make([]*kv.Pair, len(keys)), known: make([]bool, len(keys))}
}

// unread returns the positions in [from, to) that have no result yet.
func (r *partialRead) unread(from, to int) []int {
	positions := make([]int, 0, to-from)
	for i := from; i < to; i++ {
		if !r.known[i] {
			positions = append(positions, i)
		}
	}
	return positions
}

// read asks for the keys at some positions, and keeps what arrives.
func (r *partialRead) read(ctx context.Context, from reads, handle uint64, positions []int) error {
	pairs, err := from.GetSome(ctx, handle, resend.Pick(r.keys, positions))
	return r.keep(positions, pairs, err)
}

// keep records a result of reads.GetSome, and returns its cause.
func (r *partialRead) keep(positions []int, pairs []*kv.Pair, err error) error {
	partial, ok := errors.AsType[*coordinator.UnreadError](err)
	if err != nil && !ok {
		return err
	}
	for k, i := range positions {
		r.pairs[i], r.known[i] = pairs[k], true
	}
	if !ok {
		return nil
	}
	for _, k := range partial.Keys {
		r.pairs[positions[k]], r.known[positions[k]] = nil, false
	}
	return partial.Err
}

// readByShard reads all keys with Config.Through. A node returns all keys of a request or none. So if the whole batch
// has not arrived in half of the time, each shard gets a request of its own.
func (r *partialRead) readByShard(ctx context.Context, b *Bucket, handle uint64) error {
	all := r.unread(0, len(r.keys))
	deadline, _ := ctx.Deadline() // begin has set one
	whole, cancel := context.WithTimeout(ctx, time.Until(deadline)/2)
	defer cancel()
	err := r.read(whole, b.reads, handle, all)
	if code := kv.CodeOf(err); code != kv.CodeUnavailable && code != kv.CodeBusy {
		return err
	}
	m, byShard := b.conn.coord.Map(), make(map[sharding.Shard][]int)
	for _, i := range all {
		shard := m.ShardOfKey(handle, r.keys[i])
		byShard[shard] = append(byShard[shard], i)
	}
	var mu sync.Mutex // guards r and the variables below
	var failed error
	room := b.c.cfg.Limits.AnswerBytes
	wait.Each(maps.All(byShard), func(_ sharding.Shard, positions []int) {
		pairs, err := b.reads.GetSome(ctx, handle, resend.Pick(r.keys, positions))
		mu.Lock()
		defer mu.Unlock()
		if room < 0 {
			err = fmt.Errorf("%w: the values of %d keys are over %d bytes", kv.ErrTooLarge, len(all), b.c.cfg.Limits.AnswerBytes)
		}
		if err = r.keep(positions, pairs, err); failed == nil || errors.Is(err, kv.ErrNoSuchStore) { // that error makes the read start over
			failed = err
		}
		for _, p := range pairs {
			if p != nil {
				room -= len(p.Value)
			}
		}
	})
	return failed
}

// readLarge reads the keys in [from, to) of a pinned bucket, whatever the size of their values, and passes them to use in
// order until that returns false. If they are too large for one call, it keeps what has arrived, and reads each half on
// its own. So it transfers no value twice, and holds only a few answers that use has not seen.
func (r *partialRead) readLarge(ctx context.Context, b *Bucket, from, to int, use func(pairs []*kv.Pair) bool) (more bool, err error) {
	if err := r.readWhatFits(ctx, b, r.unread(from, to)); err != nil {
		return false, err
	}
	if !slices.Contains(r.known[from:to], false) {
		return use(r.pairs[from:to]), nil
	}
	half := (from + to) / 2
	if more, err := r.readLarge(ctx, b, from, half, use); !more {
		return false, err
	}
	return r.readLarge(ctx, b, half, to, use)
}

// readWhatFits makes one call. It is no error if several keys are too large together.
func (r *partialRead) readWhatFits(ctx context.Context, b *Bucket, positions []int) (err error) {
	if len(positions) == 0 {
		return nil
	}
	ctx, call := b.begin(ctx, "get-many", len(positions))
	defer call.end(&err)
	err = b.do(ctx, b.level, func(handle uint64) error { return r.read(ctx, b.reads, handle, positions) })
	if errors.Is(err, kv.ErrTooLarge) && len(positions) > 1 {
		return nil
	}
	return err
}
