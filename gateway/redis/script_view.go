package redis

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/manykv/manykv/gateway/redis/lua"
	"github.com/manykv/manykv/gateway/redis/values"
	"github.com/manykv/manykv/internal/resp"
	"github.com/manykv/manykv/kv"
)

// scriptView has the pairs of an operation with scripts, which may use keys that they don't name.
type scriptView struct {
	c        *conn
	bucket   uint64
	declared []string  // the distinct keys that the operation names
	oneTag   bool      // it is ordered by the tag of those keys, so it must not use another
	fixed    bool      // it shares a step, which has read its keys, and can read no others
	now      time.Time // the time that scripts see, which stays the same when they run again

	view  *values.View
	pairs map[string]*values.Pair // the view's pairs by key
	stray []string                // the key of another slot that has ended a script, if any
	ended error                   // why a script was interrupted

	// reads has what was read so far, in order. A script must not occupy an interpreter while it waits for the store. If
	// it wants more, it ends, and the operation runs again from the beginning when that is there.
	reads   []scriptRead
	used    int      // how many reads the current run has used
	missing []string // the keys that it has ended for

	reserved int // bytes of large values reserved in the node's budget
}

// scriptRead has the items of some keys as of one moment.
type scriptRead struct {
	keys  []string
	items []*kv.Item
}

// errUnread ends a script that needs a key.
var errUnread = errors.New("the script needs a key that was not read yet")

// reserve reserves memory for large values. It returns false if there is too little.
func (w *scriptView) reserve(bytes int) bool {
	taken := w.c.s.answers.Take(int64(bytes))
	if taken {
		w.reserved += bytes
	}
	return taken
}

// release releases all but the first bytes reserved.
func (w *scriptView) release(but int) {
	w.c.s.answers.Give(int64(w.reserved - but))
	w.reserved = but
}

// atomically runs an operation and commits its changes. It retries when another writer was faster.
func (w *scriptView) atomically(o *operation) error {
	ctx, cancel := w.c.context()
	defer cancel()
	ctx, listened := w.c.untilGone(ctx)
	defer listened()
	u := &update{watched: o.watched, discard: func() { w.discard(o) }, run: func(v *values.View) bool { return w.run(ctx, o, v) }}
	if !o.spans {
		u.reads = w.declared
	}
	if err := w.c.s.atomically(ctx, w.bucket, u); err != nil {
		return err
	}
	return scriptFailure(w.ended)
}

// discard frees the memory of a run.
func (w *scriptView) discard(o *operation) {
	w.release(0)
	w.view, w.pairs, w.reads = nil, nil, nil
	for i := range o.calls {
		c := &o.calls[i]
		c.reply = nil
		if c.script != nil {
			c.script.used = nil
		}
	}
}

// run runs an operation on a view. It returns false if there is nothing to commit.
func (w *scriptView) run(ctx context.Context, o *operation, v *values.View) bool {
	w.view, w.now = v, time.Now()
	read := v.Read
	v.Read = w.recall
	if len(w.declared) > 0 && !o.spans && slices.ContainsFunc(o.calls, func(c call) bool { return c.script != nil && c.script.script.reads.Load() }) {
		w.missing = w.declared
	}
	unreserved := 0
	for {
		if w.missing != nil {
			v.Err = w.read(o, read, &unreserved)
			if v.Err != nil {
				return false
			}
		}
		reserved := w.reserved
		w.pairs, w.used = make(map[string]*values.Pair), 0
		w.ended = w.once(ctx, o)
		if w.missing == nil {
			return w.ended == nil
		}
		w.release(reserved)
		v.Restart()
	}
}

// once runs the calls of an operation on what was read so far. It returns why it was interrupted.
func (w *scriptView) once(ctx context.Context, o *operation) error {
	for i := 0; i < len(o.calls) && w.view.Err == nil; i++ {
		c := &o.calls[i]
		if c.script != nil {
			c.reply = c.script.once(ctx, w)
			if c.script.ended != nil {
				return c.script.ended
			}
			if len(o.calls) > 1 {
				w.view.Keep(len(c.reply))
			}
			continue
		}
		pairs, err := w.pairsOf(c.keys)
		if err != nil {
			return err
		}
		out := resp.Writer{V3: w.c.out.V3, Keep: w.view.Keep}
		c.act(pairs, &out)
		c.reply = out.Buf
		w.view.KeepEdits(pairs)
	}
	return w.view.Err
}

// recall returns what was read before, in the same order.
func (w *scriptView) recall(keys []string) ([]*kv.Item, error) {
	if w.used < len(w.reads) && slices.Equal(w.reads[w.used].keys, keys) {
		w.used++
		return w.reads[w.used-1].items, nil
	}
	w.reads, w.missing = w.reads[:w.used], keys
	return nil, errUnread
}

// read reads the missing keys.
func (w *scriptView) read(o *operation, read func(keys []string) ([]*kv.Item, error), unreserved *int) error {
	keys := w.missing
	w.missing = nil
	if slices.ContainsFunc(o.calls, func(c call) bool { return c.cached }) {
		w.c.remember(keys)
	}
	items, err := read(keys)
	if err != nil {
		return err
	}
	for _, item := range items {
		if item != nil {
			*unreserved += len(item.Value)
		}
	}
	if *unreserved > resp.KeptBuffer {
		if !w.reserve(*unreserved) {
			return scriptFailure(lua.ErrReserved)
		}
		*unreserved = 0
	}
	for i := range o.calls {
		if r := o.calls[i].script; r != nil && slices.Equal(keys, w.declared) {
			r.script.reads.Store(true)
		}
	}
	w.reads = append(w.reads, scriptRead{keys, items})
	return nil
}

// pairsOf returns the pairs of keys, and adds those that are new to the view.
func (w *scriptView) pairsOf(keys []string) ([]*values.Pair, error) {
	if len(w.pairs) == 0 && len(keys) > 0 {
		for _, key := range w.declared { // so that one read returns all of them
			if sameSlot(w.bucket, []string{keys[0], key}) {
				w.pairs[key] = w.view.Add(key)
			}
		}
	}
	pairs := make([]*values.Pair, len(keys))
	for i, key := range keys {
		switch {
		case w.pairs[key] != nil:
		case w.fixed:
			return nil, errUnread
		case len(w.view.Pairs) > 0 && !sameSlot(w.bucket, []string{w.view.Pairs[0].Key, key}),
			w.oneTag && !sameTag(w.bucket, []string{w.declared[0], key}):
			w.stray = keys[i : i+1]
			return nil, w.c.errSlots("ERR the script", w.bucket, false)
		default:
			w.pairs[key] = w.view.Add(key)
		}
		pairs[i] = w.pairs[key]
	}
	return pairs, nil
}
