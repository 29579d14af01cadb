package redis

import (
	"context"
	"errors"
	"time"

	"github.com/manykv/manykv/gateway/redis/values"
	"github.com/manykv/manykv/internal/resp"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// confirm checks that the pairs of a view are still as they were read or expected, as a commit would do. This is
// unnecessary if a single read returned all of them.
func (s *Server) confirm(ctx context.Context, bucket uint64, v *values.View) error {
	var known []*values.Pair
	var keys []string
	confirmed := v.Reads <= 1
	for _, p := range v.Pairs {
		if p.Loaded || p.Watched {
			known, keys = append(known, p), append(keys, p.Key)
			confirmed = confirmed && p.Loaded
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
		case versions[i] == p.ReadVersion:
		case p.Watched:
			return values.ErrWatched
		default:
			err = kv.ErrConflict
		}
	}
	return err
}

// changesOf returns the changes to commit for n pairs, or nil if nothing changes.
func (s *Server) changesOf(n int, pairAt func(i int) *values.Pair) ([]kv.Change, error) {
	all := make([]kv.Change, 0, n)
	changed := false
	for i := range n {
		switch c := pairAt(i).Change(); {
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
func (s *Server) atomically(ctx context.Context, bucket uint64, keys, waitFor []string, run func(v *values.View) bool) error {
	t := s.keyQueues.of(bucket, waitFor)
	if s.keyQueues.contended(bucket, t.keys) && !t.take(ctx) {
		return errConflicts
	}
	for {
		began := time.Now()
		v := s.newView(ctx, bucket, keys)
		commits := run(v)
		err, changed := v.Err, false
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

func (s *Server) newView(ctx context.Context, bucket uint64, keys []string) *values.View {
	v := &values.View{
		Pairs:    make([]*values.Pair, len(keys)),
		MaxBytes: s.maxKept(),
		Read:     func(keys []string) ([]*kv.Item, error) { return s.cfg.Store.State.ItemsAtOnce(ctx, bucket, keys) },
	}
	pairs := make([]values.Pair, len(keys))
	for i, key := range keys {
		pairs[i] = values.Pair{Key: key, View: v}
		v.Pairs[i] = &pairs[i]
	}
	return v
}

// commit commits the changes of a view, unless the pairs that it read have changed.
func (s *Server) commit(ctx context.Context, bucket uint64, v *values.View) (changed bool, err error) {
	changes, err := s.changesOf(len(v.Pairs), func(i int) *values.Pair { return v.Pairs[i] })
	if err != nil {
		return false, err
	}
	if changes == nil {
		return false, s.confirm(ctx, bucket, v)
	}
	_, err = s.cfg.Store.Change.Change(ctx, bucket, changes)
	return true, err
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
