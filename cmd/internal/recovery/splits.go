package recovery

import (
	"fmt"
	"maps"

	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/sharding"
)

// The new cluster has all shards that any directory knows. Each one has its own source, so a parent may be
// from before a split and its child from after it. The parent then gives up the child's slots.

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
			r.unreadable = err
			continue
		}
		r.slots = data.Slots().Slots()
		for _, c := range data.Children() {
			d.splits[c.Shard] = c.Slots.First
			d.replicas[c.Shard].discarded = d.replicas[c.Shard].applied.Index == 0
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

// splitOf returns the child of a split command and its first slot, or sharding.Meta for any other command.
func splitOf(command []byte) (child sharding.Shard, first uint16) {
	if codec.KindOf(command) != codec.KindSplit {
		return sharding.Meta, 0
	}
	number, first, _, err := codec.DecodeSplit(command)
	if err != nil {
		return sharding.Meta, 0
	}
	return sharding.Shard(number), first
}

// findShards determines which shards the lost cluster had.
func (p *Plan) findShards() error {
	p.splits = make(splits)
	p.splits.add(p.first) // if the cluster was recovered itself; the others know better
	for _, d := range p.found {
		maps.Copy(p.splits, d.splits)
	}
	p.forgetStoppedSplit()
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

// parentOf returns the shard that a child was split off, or sharding.Meta if the shard is no child.
func (p *Plan) parentOf(child sharding.Shard) sharding.Shard { return p.first.Group(child).Parent }
