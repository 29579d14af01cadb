package redis

import (
	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/gateway/redis/values"
)

// bulk has units that share one read and one commit. The commit checks the versions that were read. After a conflict,
// several units stay undone.
type bulk struct {
	units  []*unit
	wanted []*values.Pair // the pairs to read: all whose first command depends on them
	detail coordinator.Detail
}

func newBulk(units []*unit) *bulk {
	var all []string
	for _, u := range units {
		all = appendKeysOf(all, u.ops)
	}
	keys, places := distinct(all) // units share no key, so the keys of each are next to each other
	b, pairs := &bulk{units: units}, make([]values.Pair, len(keys))
	uses := pairsAt(pairs, places)
	used := 0
	next := 0
	for _, u := range units {
		firstUse, first := used, next
		for _, o := range u.ops {
			wanted := len(b.wanted)
			for i := range o.calls {
				for range o.calls[i].keys {
					if places[used] == next {
						pairs[next].Key = keys[next]
						if o.calls[i].blind.Kind != values.SetsPairs {
							b.wanted = append(b.wanted, &pairs[next])
						}
						next++
					}
					used++
				}
			}
			if len(b.wanted) > wanted || len(u.ops) > 1 && o.blind().Kind != values.SetsPairs {
				b.detail = max(b.detail, o.needs())
			}
		}
		u.pairs, u.uses = pairs[first:next], uses[firstUse:used]
	}
	return b
}

// prepare executes the units on what has been read, and returns the writes that complete them.
func (s *step) prepare(b *bulk) (jobs []func()) {
	if b == nil {
		return nil
	}
	var changed []*unit
	var sets []coordinator.ChangeSet
	bytes := 0
	for _, u := range b.units {
		if err := readError(u.pairs); err != nil {
			s.recordResult(u, err)
			continue
		}
		if bytes > s.c.s.cfg.Limits.BatchBytes || !s.buffer(u.ops, u.uses) {
			break
		}
		if u.needsNewPlan() {
			s.forgetReplies(u)
			continue
		}
		changes, err := s.c.s.changesOf(len(u.pairs), func(i int) *values.Pair { return &u.pairs[i] })
		switch {
		case err != nil:
			s.forgetReplies(u)
			s.recordResult(u, err)
		case !onlyChecks(changes):
			changed, sets = append(changed, u), append(sets, coordinator.ChangeSet{Changes: changes})
			for i := range changes {
				bytes += len(changes[i].Value)
			}
		case len(u.pairs) > 1 && anyRecent(u.uses): // no commit proves that the pairs are of one moment
			s.forgetReplies(u)
			jobs = append(jobs, s.jobOf(u))
		default:
			s.recordResult(u, nil)
		}
	}
	if sets == nil {
		return jobs
	}
	return append(jobs, func() { s.commit(changed, sets) })
}

func (s *step) commit(units []*unit, sets []coordinator.ChangeSet) {
	ctx, cancel := s.c.context()
	defer cancel()
	s.c.s.cfg.Store.Change.ChangeEach(ctx, s.bucket, sets)
	for i, u := range units {
		err := sets[i].Err
		if err != nil {
			s.forgetReplies(u)
		}
		switch {
		case !isConflict(err):
			s.recordResult(u, err)
		case len(units) == 1:
			u.conflicts++
			s.recordResult(u, s.atomically(u))
		}
	}
}

// forgetReplies discards the replies of a unit that was not committed.
func (s *step) forgetReplies(u *unit) { s.release(u.ops[len(u.ops)-1]) }

// readError returns why one of the pairs could not be read.
func readError(pairs []values.Pair) error {
	for i := range pairs {
		if err := pairs[i].ReadErr; err != nil {
			return err
		}
	}
	return nil
}
