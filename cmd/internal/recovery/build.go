package recovery

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync/atomic"

	"github.com/manykv/manykv/cluster"
	"github.com/manykv/manykv/fsm"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/sharding"
)

// Progress tells how far Examine or Build has got.
type Progress struct {
	Shards atomic.Int64 // number of shards that were checked or copied
	Bytes  atomic.Int64 // uncompressed size of their rows and entries
}

// builder is a new cluster that is being built.
type builder struct {
	plan    *Plan
	members []*cluster.Member // in the order of Target.Nodes
	at      []*cluster.Member // by shard
	catalog *fsm.Catalogue    // set by reconcile
	table   *sharding.Map
	base    fsm.Position // the position from which all shards continue
	copied  *Progress
	replays [sharding.ShardLimit + 1]*fsm.Replay // set for the shards that descend from a salvaged state
}

// Build builds the new cluster. After an error the directory is incomplete: delete it.
func (p *Plan) Build(ctx context.Context, t Target, copied *Progress) (err error) {
	if err := t.begin(); err != nil {
		return err
	}
	b := &builder{plan: p, copied: copied}
	defer func() {
		for _, m := range b.members {
			err = errors.Join(err, m.Close())
		}
	}()
	places, needs := p.place(len(t.Nodes))
	if err := t.checkRoom(needs); err != nil {
		return err
	}
	for _, n := range t.Nodes {
		m, err := cluster.CreateMember(t.data(n), n.Name, n.Addr)
		if err != nil {
			return err
		}
		b.members = append(b.members, m)
	}
	for _, node := range places {
		b.at = append(b.at, b.members[node])
	}
	if err := b.copyShards(ctx); err != nil {
		return err
	}
	b.countLeftOut()
	if err := b.reconcile(); err != nil {
		return err
	}
	b.keepEpochs()
	if err := t.writeFiles(); err != nil {
		return err
	}
	if err := b.complete(); err != nil {
		return err
	}
	return t.complete()
}

// place assigns each shard, starting with the largest, to the node that has the least data so far.
// The first node gets the meta group. held has the size of the data on each node.
func (p *Plan) place(nodes int) (places []int, held []int64) {
	places, held = make([]int, len(p.Shards)), make([]int64, nodes)
	held[0] = p.Shards[sharding.Meta].Bytes
	var order []int
	for s := 1; s < len(places); s++ {
		order = append(order, s)
	}
	slices.SortStableFunc(order, func(x, y int) int { return cmp.Compare(p.Shards[y].Bytes, p.Shards[x].Bytes) })
	for _, s := range order {
		places[s] = slices.Index(held, slices.Min(held))
		held[places[s]] += p.Shards[s].Bytes + 1 // so that empty shards are distributed, too
	}
	return places, held
}

// copyShards copies first the states on disk, then the entries that follow them.
func (b *builder) copyShards(ctx context.Context) error {
	if err := b.restoreChildren(ctx); err != nil {
		return err
	}
	for i := range b.plan.Shards {
		from := b.plan.Shards[i].from
		if from == nil {
			continue
		}
		if from.state != nil {
			if err := b.copyState(ctx, from.state, from.shard, b.at[i].Store); err != nil {
				return fmt.Errorf("copy shard %d from %s: %w", i, from.state.node.Dir, err)
			}
		}
		b.copied.Shards.Add(1)
	}
	for _, d := range b.plan.found {
		if !slices.ContainsFunc(b.plan.Shards, func(s Shard) bool { return s.from != nil && s.from.log == d }) {
			continue
		}
		if err := b.copyLog(ctx, d); err != nil {
			return fmt.Errorf("copy from %s: %w", d.node.Dir, err)
		}
	}
	return nil
}

// copyLog applies the entries of the log that the plan has chosen.
func (b *builder) copyLog(ctx context.Context, d *directory) error {
	var failed error // the error of applying; the plan has already allowed for errors of reading
	damage := d.node.ReadLog(func(s sharding.Shard, e *cluster.StoppedEntry) error {
		if int(s) >= len(b.plan.Shards) {
			return nil
		}
		from := b.plan.Shards[s].from
		if from == nil || from.log != d || e.Index <= from.start.Index || e.Index > from.last.Index {
			return nil
		}
		e.Childless = true // each child has its own source
		failed = b.applyLogged(ctx, b.at[s].Store, s, e.Entry)
		return failed
	})
	for i := 0; failed == nil && i < len(b.at); i++ {
		if s := &b.plan.Shards[i]; s.from != nil && s.from.log == d {
			failed = b.reached(s, damage)
		}
	}
	return failed
}

// reached returns an error if a shard is not at the last entry that the plan promises.
func (b *builder) reached(s *Shard, damage error) error {
	m, err := b.at[s.Shard].Store.Machine(s.Shard)
	if err != nil {
		return err
	}
	if at := m.Position().Index; at != s.Last.Index {
		return fmt.Errorf("shard %d: got entries up to %d, want %d: %w", s.Shard, at, s.Last.Index, cmp.Or(damage, io.ErrUnexpectedEOF))
	}
	return nil
}

func (b *builder) copyState(ctx context.Context, d *directory, s sharding.Shard, store *fsm.Store) (err error) {
	if state := d.replicas[s].salvaged; state != nil {
		b.replays[s], err = state.CopyTo(ctx, store)
		return err
	}
	err = d.streamState(ctx, s, b.copied, func(from io.Reader) error {
		_, err := store.Stage(s, from)
		return err
	})
	if fsm.IsDamage(err) { // since the plan was made
		return errors.New(fsm.DescribeDamage(err))
	}
	if err != nil {
		return err
	}
	return store.Restore(s)
}

// counted counts the bytes that are read, until its context ends.
type counted struct {
	ctx   context.Context
	from  io.Reader
	bytes *atomic.Int64
}

func (c *counted) Read(p []byte) (int, error) {
	if c.ctx.Err() != nil {
		return 0, context.Cause(c.ctx)
	}
	n, err := c.from.Read(p)
	c.bytes.Add(int64(n))
	return n, err
}

// applyLogged applies an entry of a lost cluster's log. Entries are applied one by one, so that a failure can
// be blamed on the right one.
func (b *builder) applyLogged(ctx context.Context, store *fsm.Store, s sharding.Shard, e fsm.Entry) error {
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	var err error
	if replay := b.replays[s]; replay != nil {
		err = replay.Apply(store, s, e)
	} else {
		err = apply(store, s, e)
	}
	if err != nil {
		return fmt.Errorf("entry %d (%s) of shard %d cannot be applied. Unless the new disk is at fault, leave it out with --stop-before %d:%d: %w",
			e.Index, codec.KindOf(e.Command), s, s, e.Index, err)
	}
	b.copied.Bytes.Add(int64(len(e.Command)))
	return nil
}

// apply applies entries to a shard. It fails only if the store does, not if the shard refuses a command.
func apply(store *fsm.Store, s sharding.Shard, entries ...fsm.Entry) error {
	m, err := store.Machine(s)
	if err != nil {
		return err
	}
	results := m.Apply(entries)
	if last := len(entries) - 1; m.Position().Index < entries[last].Index {
		return results[last].Err
	}
	return nil
}

// keepEpochs lets TTLs count the time since the old cluster stopped. The latest epoch expires nothing early, and
// that of an earlier term could.
func (b *builder) keepEpochs() {
	for i := range b.plan.Shards {
		epoch := &b.at[i].Epochs[i]
		for _, d := range b.plan.found {
			if e := d.node.Epochs[i]; e.Term > 0 && e.Term >= b.plan.Shards[i].Last.Term {
				epoch.Term, epoch.Zero = b.base.Term, max(epoch.Zero, e.Zero)
			}
		}
	}
}

// complete makes the directories those of cluster members.
func (b *builder) complete() error {
	version := b.catalog.Version()
	users := b.catalog.Users().Len() > 0
	founder := b.members[0].Node
	for len(b.members) > 0 { // the founder comes last, because the others only wait without it
		last := len(b.members) - 1
		m := b.members[last]
		b.members = b.members[:last]
		if err := m.Complete(b.table, founder, version, users); err != nil {
			return err
		}
	}
	return nil
}
