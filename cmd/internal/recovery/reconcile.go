package recovery

import (
	"cmp"
	"crypto/rand"
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/manykv/manykv/fsm"
	"github.com/manykv/manykv/fsm/catalogue"
	"github.com/manykv/manykv/internal/bucketid"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/numbering"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// The replicas come from different nodes and may be from different points in time. If one of them
// proves that something happened, it is also done in the others.

// reconcile turns the shards into one cluster: it completes deletions and switches of buckets, names the buckets
// whose names are lost, writes the new map, and advances all shards.
func (b *builder) reconcile() (err error) {
	for s := 1; s < len(b.at); s++ { // parents from before their splits give up the slots of their children
		if err := b.splitOff(b.at[s].Store, sharding.Shard(s), sharding.Meta); err != nil {
			return err
		}
	}
	if b.catalog, err = b.members[0].Store.Catalogue(); err != nil {
		return err
	}
	if err := b.number(); err != nil {
		return err
	}
	found, err := b.surveyBuckets()
	if err != nil {
		return err
	}
	nameless, err := b.reconcileBuckets(found)
	if err != nil {
		return err
	}
	if err := b.refound(nameless, found); err != nil {
		return err
	}
	fences, err := b.fences()
	for s := 1; s < len(b.at) && err == nil; s++ {
		err = b.advance(sharding.Shard(s), found.dropped, fences)
	}
	return err
}

// number chooses the position from which all shards continue, and builds the first map.
func (b *builder) number() (err error) {
	if m := b.catalog.Map(); m != nil {
		b.base.Index = m.Epoch
	}
	for i := range b.plan.Shards {
		last := b.plan.Shards[i].Last
		b.base.Index, b.base.Term = max(b.base.Index, last.Index), max(b.base.Term, last.Term, 1)
	}
	b.base.Index = numbering.RecoveredIndex(b.base.Index, random())
	nodes := make([]sharding.Node, len(b.members))
	for i, m := range b.members {
		nodes[i] = m.Node
	}
	slices.SortFunc(nodes, func(x, y sharding.Node) int { return cmp.Compare(x.ID, y.ID) })
	id := numbering.RecoveredCluster(b.plan.first.Cluster, random())
	if b.table, err = sharding.Found(id, nodes, b.plan.first.LaneCount(), b.plan.replicaCount(b.catalog.Map())); err != nil {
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

// replicaCount returns the lost cluster's number of replicas, which may have changed since its founding. last is its
// last map. If that is nil, the voters of the data shards can still show that the number was raised.
func (p *Plan) replicaCount(last *sharding.Map) int {
	if last != nil {
		return last.Replicas
	}
	fewest := 0
	for _, s := range p.Shards[1:] {
		if s.Replicas > 0 && (fewest == 0 || s.Replicas < fewest) {
			fewest = s.Replicas
		}
	}
	return max(p.first.Replicas, fewest)
}

func random() uint64 {
	var b [8]byte
	rand.Read(b[:]) // never fails: it ends the process instead
	return binary.BigEndian.Uint64(b[:])
}

// survey is what the data shards know about buckets, by ID.
type survey struct {
	filled  map[uint64]bool              // the buckets that have pairs in some shard
	dropped map[uint64]bool              // the buckets that some shard has dropped; reconcileBuckets adds the other deleted ones
	fences  []map[uint64]catalogue.Fence // the fences of each shard
}

func (b *builder) surveyBuckets() (*survey, error) {
	found := &survey{filled: make(map[uint64]bool), dropped: make(map[uint64]bool)}
	for s := 1; s < len(b.at); s++ {
		data, err := b.at[s].Store.Data(sharding.Shard(s))
		if err != nil {
			return nil, err
		}
		has, gone, err := data.Buckets()
		if err != nil {
			return nil, err
		}
		for _, id := range has {
			found.filled[id] = true
		}
		for _, id := range gone {
			found.dropped[id] = true
		}
		found.fences = append(found.fences, data.Fences())
	}
	return found, nil
}

// reconcileBuckets compares the buckets in the data shards with the catalogue. It returns names for
// those that are kept but have none, and adds those that were deleted to found.dropped.
func (b *builder) reconcileBuckets(found *survey) (nameless map[uint64]string, err error) {
	lastBucket := b.catalog.LastBucket() // first, because the end of a switch raises it
	if err := b.finishSwitch(); err != nil {
		return nil, err
	}
	names, err := b.bindings()
	if err != nil {
		return nil, err
	}
	dropping, err := b.catalog.Dropping()
	if err != nil {
		return nil, err
	}
	listed := map[uint64]bool{kv.ReceiptsBucket: true}
	for _, binding := range names {
		listed[binding.ID()] = true
	}
	needed := found.neededPredecessors(names)
	nameless = make(map[uint64]string)
	for id := range found.filled {
		switch {
		case listed[id] || found.dropped[id]:
		case bucketid.Number(id) <= lastBucket && !needed[id]:
			found.dropped[id] = true // it was deleted
		default:
			nameless[id] = recoveredName(id, names)
			listed[id] = true
		}
	}
	dropUnlisted := func(id uint64) {
		if !listed[id] {
			found.dropped[id] = true
		}
	}
	for _, d := range dropping {
		dropUnlisted(d.Bucket)
	}
	for _, fences := range found.fences {
		for id := range fences {
			dropUnlisted(id)
		}
	}
	return nameless, nil
}

// recoveredName returns a free name for a bucket whose own is unknown.
func recoveredName(id uint64, names map[string]catalogue.Binding) string {
	name := fmt.Sprintf("recovered-%d", bucketid.Number(id))
	for names[name].Handle != 0 {
		name += "-1"
	}
	return name
}

// advance makes a data shard drop the deleted buckets, sets its fences, and advances it to the position from which
// all shards continue. A shard without any replica starts there, empty.
func (b *builder) advance(s sharding.Shard, dropped map[uint64]bool, fences map[uint64]catalogue.Fence) error {
	data, err := b.at[s].Store.Data(s)
	if err != nil {
		return err
	}
	if err := b.renewVersions(&b.plan.Shards[s], data); err != nil {
		return err
	}
	var commands [][]byte
	for id := range dropped {
		commands = append(commands, codec.AppendDrop(nil, id))
	}
	if err := b.applyUpToBase(s, data.Position().Index, commands); err != nil {
		return err
	}
	return data.SetFences(fences)
}

// applyUpToBase applies commands to a shard that is at an index, and then an empty entry at the base.
func (b *builder) applyUpToBase(s sharding.Shard, at uint64, commands [][]byte) error {
	var entries []fsm.Entry
	for _, command := range commands {
		at++
		entries = append(entries, fsm.Entry{Index: at, Term: b.base.Term, Command: command})
	}
	return apply(b.at[s].Store, s, append(entries, fsm.Entry{Index: b.base.Index, Term: b.base.Term})...)
}

// refound writes the new map and the names into the catalogue.
func (b *builder) refound(nameless map[uint64]string, found *survey) error {
	lastBucket := b.base.Index // above all counted buckets, even those that only lost nodes knew
	for id := range nameless {
		lastBucket = max(lastBucket, bucketid.Number(id))
	}
	for id := range found.dropped {
		lastBucket = max(lastBucket, bucketid.Number(id))
	}
	if err := b.catalog.Refound(b.table, lastBucket, nameless); err != nil {
		return err
	}
	if err := b.rebind(nameless, found); err != nil {
		return err
	}
	names, err := b.catalog.BucketIDs()
	if err != nil {
		return err
	}
	var commands [][]byte
	if b.plan.version > b.catalog.Version() {
		commands = append(commands, catalogue.AppendRise(nil, b.plan.version, b.table.Epoch))
	}
	for name, id := range names {
		if found.dropped[id] {
			commands = append(commands, catalogue.AppendDeleteBucket(nil, name, id))
		}
	}
	return b.applyUpToBase(sharding.Meta, b.catalog.Position().Index, commands)
}
