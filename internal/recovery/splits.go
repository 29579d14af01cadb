package recovery

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/manykv/manykv/cluster"
	"github.com/manykv/manykv/fsm"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// Shards can be split. The replicas that are left of the parent and of its child may be from before the
// split or from after it. The new cluster has all shards that any directory knows:
//
//   - A child's own replica is used if there is one. A parent from before the split then gives up the
//     child's slots.
//   - Otherwise, a parent from before the split has the child's keys, and splits again.

// splits has the first slots of children.
type splits map[sharding.Shard]uint16

// add adds the children that a map has.
func (s splits) add(m *sharding.Map) {
	for i := range m.Groups {
		if g := &m.Groups[i]; g.Parent != sharding.Meta {
			s[g.Shard] = g.Range.First
		}
	}
}

// noteSplits notes the splits that the states in a directory have.
func (d *directory) noteSplits() {
	d.splits = make(splits)
	if catalog, err := d.node.Store.Catalogue(); err == nil && catalog.Map() != nil { // otherwise others may have it
		d.splits.add(catalog.Map())
	}
	for s, r := range d.replicas {
		if s == int(sharding.Meta) || r.applied.Index == 0 {
			continue
		}
		data, err := d.node.Store.Data(sharding.Shard(s))
		if err != nil {
			continue
		}
		for _, c := range data.Children() {
			d.splits[c.Shard] = c.Slots.First
			r.children = append(r.children, c.Shard)
		}
		if s <= d.node.First.LaneCount() {
			continue
		}
		if scan, err := data.Scan(); err == nil {
			if first := scan.Slots().First; first > 0 { // otherwise it has none yet
				d.splits[sharding.Shard(s)] = first
			}
			_ = scan.Close() // nothing was read
		}
	}
}

// noteEntry notes a split in the log.
func (d *directory) noteEntry(e *cluster.StoppedEntry) {
	if kv.KindOf(e.Command) != kv.KindSplit {
		return
	}
	if child, first, _, err := kv.DecodeSplit(e.Command); err == nil {
		d.splits[sharding.Shard(child)] = first
	}
}

// findShards determines which shards the lost cluster had.
func (p *Plan) findShards() error {
	p.splits = make(splits)
	p.splits.add(p.first) // if the cluster was recovered itself; the others know better
	for _, d := range p.found {
		maps.Copy(p.splits, d.splits)
	}
	if len(p.splits) == 0 {
		return nil
	}
	first, err := sharding.Found(p.first.Cluster, p.first.Nodes, p.first.LaneCount(), p.first.Replicas)
	if err == nil {
		p.first, err = p.withSplits(first)
	}
	return err
}

// withSplits splits the shards of a founding map like those of the lost cluster.
func (p *Plan) withSplits(m *sharding.Map) (*sharding.Map, error) {
	for range p.splits {
		child := sharding.Shard(len(m.Groups) + 1)
		first, known := p.splits[child]
		if !known {
			return nil, fmt.Errorf("it is unknown which slots shard %d had: add a directory with a newer replica of the meta group", child)
		}
		var err error
		parent := m.ShardsIn(sharding.Range{First: first, Last: first})[0].Shard
		if m, err = m.WithSplit(parent, first); err != nil {
			return nil, fmt.Errorf("the split of shard %d: %w", parent, err)
		}
	}
	return m, nil
}

// inParent reports whether the keys of a child without a replica are in the replica of its parent.
func (p *Plan) inParent(child sharding.Shard) bool {
	of := p.parentOf(child)
	if of == sharding.Meta {
		return false
	}
	parent := &p.Shards[of]
	return parent.From != "" && (parent.from == nil || !slices.Contains(parent.from.replicas[of].children, child))
}

// parentOf returns the shard that a child was split off, or sharding.Meta if the shard is no child.
func (p *Plan) parentOf(child sharding.Shard) sharding.Shard { return p.first.Group(child).Parent }

// childless reports whether an entry is a split whose child comes from a replica of its own.
func (p *Plan) childless(e *fsm.Entry) bool {
	child := childOf(e)
	return child != sharding.Meta && int(child) < len(p.Shards) && p.Shards[child].from != nil
}

// split splits the parents whose replicas are from before the split.
func (b *builder) split() error {
	for i := range b.plan.Shards {
		child := sharding.Shard(i)
		parent := b.plan.parentOf(child)
		if parent == sharding.Meta {
			continue
		}
		data, err := b.at[parent].Store.Data(parent)
		if err != nil {
			return err
		}
		at := data.Position()
		if at.Index == 0 || slices.ContainsFunc(data.Children(), func(c fsm.Child) bool { return c.Shard == child }) {
			continue // it is lost, or has split
		}
		e := fsm.Entry{Index: at.Index + 1, Term: at.Term, Command: kv.AppendSplit(nil, uint32(child), b.plan.splits[child], nil)}
		e.Childless = b.plan.childless(&e)
		if err := data.Apply([]fsm.Entry{e})[0].Err; err != nil && !errors.Is(err, kv.ErrInvalid) { // a parent without slots has no keys
			return fmt.Errorf("split shard %d: %w", parent, err)
		}
	}
	return nil
}
