package redis

import (
	"errors"

	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/gateway/redis/values"
	"github.com/manykv/manykv/internal/seededbug"
	"github.com/manykv/manykv/kv"
)

// bulk has groups that share one read and one commit. The commit checks the versions that were read. After a conflict,
// the groups stay undone.
type bulk struct {
	groups []*group
	wanted []*values.Pair // the pairs to read: all whose first command depends on them
	detail coordinator.Detail
}

func newBulk(groups []*group) *bulk {
	var all []string
	for _, g := range groups {
		all = appendKeysOf(all, g.ops)
	}
	keys, places := distinct(all) // groups share no key, so the keys of each are next to each other
	b, pairs := &bulk{groups: groups}, make([]values.Pair, len(keys))
	uses, used, next := pairsAt(pairs, places), 0, 0
	for _, g := range groups {
		firstUse, first := used, next
		for _, o := range g.ops {
			wanted := len(b.wanted)
			for i := range o.calls {
				for range o.calls[i].keys {
					if places[used] == next {
						if pairs[next].Key = keys[next]; o.calls[i].blind.Kind != values.SetsPairs {
							b.wanted = append(b.wanted, &pairs[next])
						}
						next++
					}
					used++
				}
			}
			if len(b.wanted) > wanted || len(g.ops) > 1 {
				b.detail = max(b.detail, o.needs())
			}
		}
		g.pairs, g.uses = pairs[first:next], uses[firstUse:used]
	}
	return b
}

// prepare executes the groups on what has been read, and returns the writes that complete them.
func (s *step) prepare(b *bulk) (jobs []func()) {
	if b == nil {
		return nil
	}
	var changed []*group
	var sets []coordinator.ChangeSet
	bytes := 0
	for _, g := range b.groups {
		if err := readError(g.pairs); err != nil {
			s.settle(g, err)
			continue
		}
		if bytes > s.c.s.cfg.Limits.BatchBytes || !s.buffer(g.ops, g.uses) {
			break
		}
		changes, err := s.c.s.changesOf(len(g.pairs), func(i int) *values.Pair { return &g.pairs[i] })
		switch {
		case err != nil:
			s.forgetReplies(g)
			s.settle(g, err)
		case changes != nil:
			changed, sets = append(changed, g), append(sets, coordinator.ChangeSet{Changes: changes})
			for i := range changes {
				bytes += len(changes[i].Value)
				if seededbug.On(seededbug.SharedCommitUnchecked) {
					changes[i].Check = false
				}
			}
		case len(g.pairs) > 1 && anyRecent(g.uses): // no commit proves that the pairs are of one moment
			s.forgetReplies(g)
			jobs = append(jobs, s.jobOf(g))
		default:
			s.settle(g, nil)
		}
	}
	if sets == nil {
		return jobs
	}
	return append(jobs, func() { s.commit(changed, sets) })
}

func (s *step) commit(groups []*group, sets []coordinator.ChangeSet) {
	ctx, cancel := s.c.context()
	defer cancel()
	s.c.s.cfg.Store.Change.ChangeEach(ctx, s.bucket, sets)
	for i, g := range groups {
		err := sets[i].Err
		if err != nil {
			s.forgetReplies(g)
		}
		if !errors.Is(err, kv.ErrConflict) || errors.Is(err, kv.ErrUnknown) {
			s.settle(g, err)
		}
	}
}

// forgetReplies discards the replies of a group that was not committed.
func (s *step) forgetReplies(g *group) { s.release(g.ops[len(g.ops)-1]) }

// readError returns why one of the pairs could not be read.
func readError(pairs []values.Pair) error {
	for i := range pairs {
		if err := pairs[i].ReadErr; err != nil {
			return err
		}
	}
	return nil
}
