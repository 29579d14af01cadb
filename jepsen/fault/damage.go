//go:build linux

package fault

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/jepsen/testbed"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// These faults flip bits on two nodes, and leave the repair to the cluster. It needs one good copy
// of a shard's tables, and a majority of its logs. So tables are damaged anywhere, but journals in
// different shards, and a fault ends only when no damage is left that could add to the next one.

const (
	// damageAttempts is how often a node is damaged before it must have noticed. A node may delete
	// a table or a record without reading it again.
	damageAttempts = 5

	tableFiles, journalFiles = "store/*.sst", "journal/*"
)

// twoVictims chooses the nodes to damage. It does not hold their processes, so that the round's other
// faults can interrupt the repair.
func (j *injection) twoVictims() ([]*testbed.Node, error) {
	if err := j.hold(corruptionResource, burstResource); err != nil {
		return nil, err
	}
	nodes, err := j.dataNodes(2)
	if err != nil {
		return nil, err
	}
	j.names(nodes...)
	return nodes, j.poll(clusterState.intact)
}

// untilNoticed repeats damage until the node reports it.
func untilNoticed(node *testbed.Node, damage func() (noticed bool, err error)) error {
	for range damageAttempts {
		if noticed, err := damage(); noticed || err != nil {
			return err
		}
	}
	return fmt.Errorf("node %s has reported no damage in %d attempts", node.Name, damageAttempts)
}

// damagedTables flips a bit in a table of each of two running nodes.
func (j *injection) damagedTables() error {
	nodes, err := j.twoVictims()
	if err != nil {
		return err
	}
	for _, node := range nodes {
		if !node.Disk.Has(tableFiles) { // a node flushes when it stops
			if err := errors.Join(testbed.Update(node, node.Program, false), j.poll(clusterState.intact)); err != nil {
				return err
			}
		}
	}
	files := make([]string, len(nodes))
	var all errgroup.Group
	for i, node := range nodes {
		all.Go(func() error {
			return untilNoticed(node, func() (noticed bool, err error) {
				files[i], noticed, err = j.damageTable(node)
				return noticed, err
			})
		})
	}
	if err := all.Wait(); err != nil {
		return err
	}
	j.step("found")
	j.release()
	return j.await("repaired", func(s clusterState) error {
		errs := []error{s.intact()}
		for i, node := range nodes {
			if node.Disk.Has(files[i]) {
				errs = append(errs, fmt.Errorf("node %s still has %s", node.Name, files[i]))
			}
		}
		return errors.Join(errs...)
	})
}

// damageTable flips a bit, and has the node check its data until it reports damage or the table is
// gone. One check is not enough, because the node may still be writing the table.
func (j *injection) damageTable(node *testbed.Node) (file string, noticed bool, err error) {
	id := sharding.NodeID(node.Name)
	var before *coordinator.NodeStatus
	if err := j.poll(func(s clusterState) (err error) {
		before, err = s.node(id)
		return err
	}); err != nil {
		return "", false, err
	}
	if err := node.ExpectDamage(); err != nil {
		return "", false, err
	}
	flips, err := node.Disk.FlipBits(tableFiles, 1)
	if err != nil {
		return "", false, err
	}
	file = flips[0].Path
	gone := false
	err = j.poll(func(s clusterState) error {
		now, err := s.node(id)
		if err != nil {
			return err
		}
		noticed = now.Repairs > before.Repairs ||
			slices.ContainsFunc(now.Shards, func(r coordinator.ShardStatus) bool { return r.Damage != nil })
		if noticed || gone {
			return nil
		}
		gone = !node.Disk.Has(file) // the next status shows whether a repair has removed it
		if !now.Check.Running.Requested {
			_, err = j.n.Admin.StartCheck(j.uncancelled(), id)
		}
		return errors.Join(fmt.Errorf("node %s reports no damage in %s at %d", id, file, flips[0].Offset), err)
	})
	return file, noticed, err
}

// damagedJournals flips a bit in an applied entry of each of two nodes. The first is killed, so it
// usually needs that entry again. The second stops cleanly, so it has flushed the entry.
func (j *injection) damagedJournals() error {
	nodes, err := j.twoVictims()
	if err != nil {
		return err
	}
	owners := make(map[int]*testbed.Node)
	for i, node := range nodes {
		killed := i == 0
		err := untilNoticed(node, func() (bool, error) {
			value, err := j.writeMarker(node, owners)
			if err != nil {
				return false, err
			}
			noticed, err := j.damageRecord(node, value, killed)
			killed = true // a busy node may delete the record during a clean stop
			return noticed, err
		})
		if err != nil {
			return err
		}
	}
	j.step("found")
	j.release()
	return j.await("repaired", clusterState.intact)
}

// writeMarker writes a unique value to a shard of the node, and waits until the node has applied it.
// owners has the node for which each lane has been used. Unlike shards, lanes never split.
func (j *injection) writeMarker(node *testbed.Node, owners map[int]*testbed.Node) (value []byte, err error) {
	id := sharding.NodeID(node.Name)
	value = []byte(rand.Text())
	var shard sharding.Shard
	if err := j.poll(func(s clusterState) error {
		for _, g := range s.layout.Groups {
			lane := s.layout.LaneOf(g.Range.First)
			if owner := owners[lane]; slices.Contains(g.Replicas, id) && (owner == nil || owner == node) {
				owners[lane], shard = node, g.Shard
				return j.writeTo(s.layout, shard, value)
			}
		}
		return fmt.Errorf("node %s has no shard that may be damaged", id)
	}); err != nil {
		return nil, err
	}
	var commit uint64
	return value, j.poll(func(s clusterState) error {
		if !s.layout.Group(shard).Holds(id) { // the replica has moved away
			return nil
		}
		leader, noLeader := s.leader(shard)
		own, err := s.replica(id, shard)
		if err := errors.Join(noLeader, err); err != nil {
			return err
		}
		if commit == 0 {
			commit = leader.Commit
		}
		if own.Applied < commit {
			return fmt.Errorf("node %s has applied entry %d of shard %d, want %d", id, own.Applied, shard, commit)
		}
		return nil
	})
}

// writeTo stores a value under some key of a shard.
func (j *injection) writeTo(m *sharding.Map, shard sharding.Shard, value []byte) error {
	ctx, cancel := context.WithTimeout(j.uncancelled(), testbed.RequestTime)
	defer cancel()
	bucket, err := j.n.Admin.Bucket(ctx, testbed.ProbeBucket)
	if err != nil {
		return err
	}
	_, id := bucket.ID()
	for i := 0; ; i++ {
		if key := fmt.Sprint("marker-", i); m.ShardOfKey(id, key) == shard {
			return bucket.SetMany(ctx, []kv.Pair{{Key: key, Value: value}})
		}
	}
}

// damageRecord restarts a node, and meanwhile flips a bit of a value in its journal.
func (j *injection) damageRecord(node *testbed.Node, value []byte, killed bool) (noticed bool, err error) {
	if killed {
		err = testbed.KillNodes(node)
	} else {
		err = node.Stop(testbed.StopTime)
	}
	if err != nil {
		return false, err
	}
	if err := node.ExpectDamage(); err != nil {
		return false, err
	}
	flips, err := node.Disk.FlipWithin(journalFiles, value)
	if err := errors.Join(err, node.Start()); err != nil {
		return false, err
	}
	err = j.poll(func(s clusterState) error {
		now, err := s.node(sharding.NodeID(node.Name))
		noticed = err == nil && len(flips) > 0 && now.Check.DamagedRecords > 0
		return err
	})
	return noticed, err
}
