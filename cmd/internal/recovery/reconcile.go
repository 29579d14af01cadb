package recovery

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/manykv/manykv/fsm"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// The replicas come from different nodes and may be from different points in time. If one of them
// proves that something happened, it is also done in the others.

// buckets are the ids of buckets that data shards know.
type buckets struct {
	filled  map[uint64]bool // buckets that have pairs in some shard
	dropped map[uint64]bool // deleted, and dropped by some shard
}

// reconcile turns the shards into one cluster: it completes deletions of buckets, names the buckets
// whose names are lost, writes the new map, and advances all shards.
func (b *builder) reconcile() error {
	if err := b.split(); err != nil {
		return err
	}
	if err := b.number(); err != nil {
		return err
	}
	known, err := b.surveyBuckets()
	if err != nil {
		return err
	}
	nameless, err := b.settleBuckets(known)
	if err != nil {
		return err
	}
	for s := 1; s < len(b.at); s++ {
		if err := b.advance(sharding.Shard(s), known.dropped); err != nil {
			return err
		}
	}
	return b.refound(nameless, known.dropped)
}

// number chooses the position from which all shards continue, and builds the first map.
func (b *builder) number() error {
	catalog, err := b.members[0].Store.Catalogue()
	if err != nil {
		return err
	}
	b.base.Index = catalog.LastBucket()
	if m := catalog.Map(); m != nil {
		b.base.Index = max(b.base.Index, m.Epoch)
	}
	for i := range b.plan.Shards {
		last := b.plan.Shards[i].Last
		b.base.Index, b.base.Term = max(b.base.Index, last.Index), max(b.base.Term, last.Term, 1)
	}
	b.base.Index += leap
	nodes := make([]sharding.Node, len(b.members))
	for i, m := range b.members {
		nodes[i] = m.Node
	}
	slices.SortFunc(nodes, func(x, y sharding.Node) int { return cmp.Compare(x.ID, y.ID) })
	if b.table, err = sharding.Found(randomID(), nodes, b.plan.first.LaneCount(), b.plan.first.Replicas); err != nil {
		return err
	}
	if b.table, err = b.plan.withSplits(b.table); err != nil {
		return err
	}
	b.table.Epoch = b.base.Index
	for s, at := range b.at {
		b.table.Group(sharding.Shard(s)).Replicas = []sharding.NodeID{at.Node.ID}
	}
	return b.table.Validate()
}

func (b *builder) surveyBuckets() (*buckets, error) {
	known := &buckets{filled: make(map[uint64]bool), dropped: make(map[uint64]bool)}
	for s := 1; s < len(b.at); s++ {
		data, err := b.at[s].Store.Data(sharding.Shard(s))
		if err != nil {
			return nil, err
		}
		filled, dropped, err := data.Buckets()
		if err != nil {
			return nil, err
		}
		for _, id := range filled {
			known.filled[id] = true
		}
		for _, id := range dropped {
			known.dropped[id] = true
		}
	}
	return known, nil
}

// settleBuckets compares the buckets in the data shards with the catalogue. It returns names for
// those that were created after the catalogue's last entry, and adds those that were deleted to
// known.dropped.
func (b *builder) settleBuckets(known *buckets) (nameless map[uint64]string, err error) {
	catalog, err := b.members[0].Store.Catalogue()
	if err != nil {
		return nil, err
	}
	names, err := catalog.BucketIDs()
	if err != nil {
		return nil, err
	}
	dropping, err := catalog.Dropping()
	if err != nil {
		return nil, err
	}
	listed := make(map[uint64]bool)
	for _, id := range names {
		listed[id] = true
	}
	for _, d := range dropping {
		known.dropped[d.Bucket] = true
	}
	nameless = make(map[uint64]string)
	for id := range known.filled {
		number := id &^ sharding.HashTags
		switch {
		case listed[id] || known.dropped[id]:
		case number <= catalog.LastBucket():
			known.dropped[id] = true // it was deleted and dropped everywhere
		default:
			name := fmt.Sprintf("recovered-%d", number)
			for _, taken := names[name]; taken; _, taken = names[name] {
				name += "-1"
			}
			nameless[id] = name
		}
	}
	return nameless, nil
}

// advance makes a data shard drop the deleted buckets, and advances it to the position from which
// all shards continue. A shard without any replica starts there, empty.
func (b *builder) advance(s sharding.Shard, dropped map[uint64]bool) error {
	data, err := b.at[s].Store.Data(s)
	if err != nil {
		return err
	}
	if err := b.renewVersions(&b.plan.Shards[s], data); err != nil {
		return err
	}
	at := data.Position().Index
	t := tail{shard: s}
	for id := range dropped {
		at++
		t.add(fsm.Entry{Index: at, Term: b.base.Term, Command: kv.AppendDrop(nil, id)})
	}
	t.add(fsm.Entry{Index: b.base.Index, Term: b.base.Term})
	return b.apply(&t)
}

// refound writes the new map and the names into the catalogue.
func (b *builder) refound(nameless map[uint64]string, dropped map[uint64]bool) error {
	catalog, err := b.members[0].Store.Catalogue()
	if err != nil {
		return err
	}
	if err := catalog.Refound(b.table, b.base.Index, nameless); err != nil {
		return err
	}
	names, err := catalog.BucketIDs()
	if err != nil {
		return err
	}
	at := catalog.Position().Index
	t := tail{shard: sharding.Meta}
	add := func(command []byte) {
		at++
		t.add(fsm.Entry{Index: at, Term: b.base.Term, Command: command})
	}
	if b.plan.version > catalog.Version() {
		add(fsm.AppendRise(nil, b.plan.version, b.table.Epoch))
	}
	for name, id := range names {
		if dropped[id] {
			add(fsm.AppendDeleteBucket(nil, name, id))
		}
	}
	t.add(fsm.Entry{Index: b.base.Index, Term: b.base.Term})
	return b.apply(&t)
}
