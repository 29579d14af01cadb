package recovery

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"

	"github.com/manykv/manykv/cluster"
	"github.com/manykv/manykv/internal/bucketid"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/sharding"
)

// maxLeftOutKeys limits the keys that a plan lists for a shard: enough to recognize the writes.
const maxLeftOutKeys = 10

// describeLeftOut adds to each stopped shard what its stop leaves out.
func (p *Plan) describeLeftOut(ctx context.Context) {
	if len(p.stops) == 0 {
		return
	}
	names := p.bucketNames(ctx)
	for number, stop := range p.stops {
		s := &p.Shards[number]
		s.StopBefore = stop
		s.Complete = false
		s.LeftOutKinds = make(map[string]int)
		newest := slices.MaxFunc(p.found, func(a, b *directory) int { return compare(a.replicas[number].newest(), b.replicas[number].newest()) })
		d := slices.MaxFunc(p.found, func(a, b *directory) int { return compareLogs(a.replicas[number], b.replicas[number]) })
		s.LeftOutIn, s.LeftOutTo = d.node.Dir, newest.replicas[number].newest().Index
		buckets := make(map[string]bool)
		_ = d.node.ReadLog(func(of sharding.Shard, e *cluster.StoppedEntry) error { // the directory's problem names any damage
			if of != number || e.Index < stop {
				return nil
			}
			s.LeftOut++
			for _, id := range s.leaveOut(e.Command) {
				buckets[cmp.Or(names[id], fmt.Sprintf("#%d", id))] = true
			}
			return nil
		})
		s.LeftOutBuckets = slices.Sorted(maps.Keys(buckets))
	}
}

// compareLogs compares the logs of two replicas by their last entries, and then by their lengths.
func compareLogs(a, b *replica) int {
	if len(a.runs) == 0 || len(b.runs) == 0 {
		return cmp.Compare(len(a.runs), len(b.runs))
	}
	return cmp.Or(compare(a.runs[len(a.runs)-1].last(), b.runs[len(b.runs)-1].last()), cmp.Compare(b.runs[0].first, a.runs[0].first))
}

// leaveOut notes the kinds and keys of an entry's commands, and returns the buckets that they write to.
func (s *Shard) leaveOut(entry []byte) (buckets []uint64) {
	if len(entry) == 0 {
		s.LeftOutKinds["raft"]++ // an election, or a change of the voters
		return nil
	}
	commands := [][]byte{entry}
	if bundled, err := codec.DecodeBundle(entry); err == nil {
		commands = bundled
	}
	for _, command := range commands {
		s.LeftOutKinds[codec.KindOf(command).String()]++
		w, err := codec.DecodeWrite(command)
		if err != nil || w.Kind == codec.KindCancel {
			continue
		}
		buckets = append(buckets, bucketid.Of(w.Bucket))
		for key, _, ok := w.Next(); ok && len(s.LeftOutKeys) < maxLeftOutKeys; key, _, ok = w.Next() {
			if !slices.Contains(s.LeftOutKeys, string(key)) {
				s.LeftOutKeys = append(s.LeftOutKeys, string(key))
			}
		}
	}
	return buckets
}

// bucketNames returns the names of buckets by ID, as far as it can find them. The newest ones are often only in
// the meta group's log, so it rebuilds that group in a temporary directory. The names are only for display, and
// an error here must not prevent a recovery.
func (p *Plan) bucketNames(ctx context.Context) map[uint64]string {
	ids, _ := p.bucketIDs(ctx)
	names := make(map[uint64]string, len(ids))
	for name, id := range ids {
		names[id] = name
	}
	return names
}

func (p *Plan) bucketIDs(ctx context.Context) (ids map[string]uint64, err error) {
	from := p.Shards[sharding.Meta].from
	if from == nil {
		return nil, nil
	}
	dir, err := os.MkdirTemp("", "manykv-recover-")
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	scratch, err := cluster.CreateMember(dir, "scratch", "")
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, scratch.Close()) }()
	b := &builder{plan: p, copied: &Progress{}}
	if err := b.restoreState(ctx, from, scratch.Store); err != nil {
		return nil, err
	}
	if err := b.replay(ctx, from, from.last.Index, sharding.Meta, scratch.Store); err != nil {
		return nil, err
	}
	catalog, err := scratch.Store.Catalogue()
	if err != nil {
		return nil, err
	}
	return catalog.BucketIDs()
}
