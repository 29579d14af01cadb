package redis

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/manykv/manykv/internal/resp"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// view has the pairs of one slot that commands read and change atomically. After its first error, the replies of later
// commands are meaningless.
type view struct {
	pairs    []*pair // with distinct keys
	read     func(keys []string) ([]*kv.Item, error)
	reads    int           // number of reads so far
	bytes    int64         // size of the values that were read, and of those in replies, which wait for the commit
	kept     *atomic.Int64 // bytes of all views that contribute to one reply; nil if this is the only one
	maxBytes int64         // limit for the bytes of all those views
	err      error
}

const errReadTooMuch = resp.Error("ERR too large: the values that it reads and returns have too many bytes; nothing was changed")

var errReadTooLarge = fmt.Errorf("%w: the values have more bytes than an answer may have", kv.ErrTooLarge)

// keep counts a value. It returns false if the total is too large.
func (v *view) keep(bytes int) bool {
	v.bytes += int64(bytes)
	total := v.bytes
	if v.kept != nil {
		total = v.kept.Add(int64(bytes))
	}
	if total > v.maxBytes {
		v.err = errReadTooMuch
		return false
	}
	return true
}

// keepEdits counts the values that commands have built in pairs: a short SETRANGE can make a large one. It returns
// false if the view has an error.
func (v *view) keepEdits(pairs []*pair) bool {
	for _, p := range pairs {
		if size := len(p.now.Value); p.owned && size > p.counted {
			v.keep(size - p.counted)
			p.counted = size
		}
	}
	return v.err == nil
}

// restart forgets what commands have done, to run them again.
func (v *view) restart() {
	if v.kept != nil {
		v.kept.Add(-v.bytes)
	}
	v.pairs = nil
	v.reads = 0
	v.bytes = 0
	v.err = nil
}

// load reads all pairs that were neither read nor written yet, as of one moment.
func (v *view) load() {
	if v.err != nil {
		return
	}
	var unknown []*pair
	var keys []string
	for _, p := range v.pairs {
		if !p.looked && p.does == kv.ChangeNothing {
			unknown, keys = append(unknown, p), append(keys, p.key)
		}
	}
	v.reads++
	items, err := v.read(keys)
	if err != nil {
		v.err = err
		return
	}
	for _, item := range items {
		if item != nil && !v.keep(len(item.Value)) {
			return
		}
	}
	for i, p := range unknown {
		var item kv.Item
		if items[i] != nil {
			item = *items[i]
		}
		if p.expects && p.read != item.Version {
			v.err = errWatched
		}
		p.looked, p.now, p.read = true, item, item.Version
	}
}

// confirm checks that the pairs of a view are still as they were read or expected, as a commit would do. This is
// unnecessary if a single read returned all of them.
func (s *Server) confirm(ctx context.Context, bucket uint64, v *view) error {
	var known []*pair
	var keys []string
	confirmed := v.reads <= 1
	for _, p := range v.pairs {
		if p.looked || p.expects {
			known, keys = append(known, p), append(keys, p.key)
			confirmed = confirmed && p.looked
		}
	}
	if confirmed {
		return nil
	}
	versions, err := s.cfg.Store.State.Versions(ctx, bucket, keys)
	if err != nil {
		return err
	}
	for i, p := range known {
		switch {
		case versions[i] == p.read:
		case p.expects:
			return errWatched
		default:
			err = kv.ErrConflict
		}
	}
	return err
}

// changesOf returns the changes to commit for n pairs, or nil if nothing changes.
func (s *Server) changesOf(n int, pairAt func(i int) *pair) ([]kv.Change, error) {
	all := make([]kv.Change, 0, n)
	changed := false
	for i := range n {
		switch c := pairAt(i).change(); {
		case s.tooLong(c.Key) && c.Do == kv.ChangeSet:
			return nil, s.checkKeys([]string{c.Key})
		case s.tooLong(c.Key): // it is always missing
		case c.Check || c.Do != kv.ChangeNothing:
			all = append(all, c)
			changed = changed || c.Do != kv.ChangeNothing
		}
	}
	if !changed {
		return nil, nil
	}
	return all, nil
}

// errConflicts: other writers were always faster until the timeout.
var errConflicts = resp.Error("TRYAGAIN other clients kept changing the same keys until the timeout; nothing was changed")

// atomically runs commands on the pairs of keys, which must be distinct and in one slot, and commits their changes. If
// another writer was faster, it runs them again. run returns false to commit nothing. After a failed commit, commands
// that wait for the same keys take turns.
func (s *Server) atomically(ctx context.Context, bucket uint64, keys, waitFor []string, run func(v *view) bool) error {
	t := s.turns.of(bucket, waitFor)
	if s.turns.contended(bucket, t.keys) && !t.take(ctx) {
		return errConflicts
	}
	for {
		began := time.Now()
		v := s.newView(ctx, bucket, keys)
		commits := run(v)
		err, changed := v.err, false
		if err == nil && commits {
			changed, err = s.commit(ctx, bucket, v)
		}
		took := time.Since(began)
		if !errors.Is(err, kv.ErrConflict) || errors.Is(err, kv.ErrUnknown) {
			t.end(changed, took)
			return err
		}
		if !t.awaitRetry(ctx, took) {
			return errConflicts
		}
	}
}

// maxKept limits the values that a connection keeps until a commit: one AnswerBytes for what is read, one for replies.
func (s *Server) maxKept() int64 { return 2 * int64(s.cfg.Limits.AnswerBytes) }

func (s *Server) newView(ctx context.Context, bucket uint64, keys []string) *view {
	v := &view{
		pairs:    make([]*pair, len(keys)),
		maxBytes: s.maxKept(),
		read:     func(keys []string) ([]*kv.Item, error) { return s.cfg.Store.State.ItemsAtOnce(ctx, bucket, keys) },
	}
	pairs := make([]pair, len(keys))
	for i, key := range keys {
		pairs[i] = pair{key: key, of: v}
		v.pairs[i] = &pairs[i]
	}
	return v
}

// commit commits the changes of a view, unless the pairs that it read have changed.
func (s *Server) commit(ctx context.Context, bucket uint64, v *view) (changed bool, err error) {
	changes, err := s.changesOf(len(v.pairs), func(i int) *pair { return v.pairs[i] })
	if err != nil {
		return false, err
	}
	if changes == nil {
		return false, s.confirm(ctx, bucket, v)
	}
	_, err = s.cfg.Store.Change.Change(ctx, bucket, changes)
	return true, err
}

// at returns the pairs at the given indexes, which may repeat.
func (v *view) at(places []int) []*pair {
	all := make([]*pair, len(places))
	for i, place := range places {
		all[i] = v.pairs[place]
	}
	return all
}

// sameSlot reports whether keys can be changed together.
func sameSlot(bucket uint64, keys []string) bool {
	for _, key := range keys[1:] {
		if sharding.SlotOf(sharding.HashString(bucket, key)) != sharding.SlotOf(sharding.HashString(bucket, keys[0])) {
			return false
		}
	}
	return true
}

// errSlots refuses a command whose keys are in several slots.
func errSlots(command string) resp.Error {
	return resp.Error("ERR the keys of '" + command + "' must share a slot: put the same {tag} in each, as in {user1}:name and {user1}:mail")
}
