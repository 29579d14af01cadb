//go:build linux

package nemesis

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/jepsen/testbed"
	"github.com/manykv/manykv/sharding"
)

// These faults flip bits on two nodes, and leave the repair to the cluster. It needs one good copy
// of a shard's tables, and a majority of its logs. So tables are damaged anywhere, but journals in
// different shards, and a fault ends only when no damage is left that could add to the next one.

const (
	// damageAttempts is how often a node is damaged before it must have noticed. A node may delete
	// a table or a record without reading it again.
	damageAttempts = 5

	tableFiles, journalFiles = "store/*.sst", "journal/*.wal"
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
		if err := untilNoticed(node, func() (bool, error) { return j.damageRecord(node, i == 0, owners) }); err != nil {
			return err
		}
	}
	j.step("found")
	j.release()
	return j.await("repaired", clusterState.intact)
}

// damageRecord restarts a node, and meanwhile flips a bit in its journal. owners has the node on which
// each lane is damaged. Unlike shards, lanes never split.
func (j *injection) damageRecord(node *testbed.Node, killed bool, owners map[int]*testbed.Node) (bool, error) {
	id := sharding.NodeID(node.Name)
	applied, lanes := make(map[sharding.Shard]uint64), make(map[sharding.Shard]int)
	err := j.poll(func(s clusterState) error {
		for _, g := range s.layout.Groups {
			lane := s.layout.LaneOf(g.Range.First)
			if r, err := s.replica(id, g.Shard); err == nil && cmp.Or(owners[lane], node) == node {
				applied[g.Shard], lanes[g.Shard] = r.Applied, lane
			}
		}
		if len(applied) == 0 {
			return fmt.Errorf("node %s reports no replica that may be damaged", id)
		}
		return nil
	})
	if err != nil {
		return false, err
	}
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
	shard, content, err := lastApplied(node.Dir, applied)
	if content != nil {
		owners[lanes[shard]] = node
		_, err = node.Disk.FlipWithin(journalFiles, content)
	}
	if err := errors.Join(err, node.Start()); err != nil {
		return false, err
	}
	noticed := false
	err = j.poll(func(s clusterState) error {
		now, err := s.node(id)
		noticed = err == nil && now.Check.DamagedRecords > 0
		return err
	})
	return noticed, err
}

// lastApplied searches a stopped node's journal for the last command within its shard's applied index,
// and returns bytes that only this entry has; nil if there is none. Writing a known value first would
// be simpler, but a busy node deletes its records within seconds.
func lastApplied(dir string, applied map[sharding.Shard]uint64) (sharding.Shard, []byte, error) {
	// The layout of a frame is described in raftlog/frame.go.
	const (
		checksumAt, kindAt, shardAt, indexAt, typeAt, timeAt, fixedBytes = 4, 8, 9, 21, 37, 38, 50
		kindEntry, kindCarry, typeCommand                                = 1, 4, 0
	)
	order, castagnoli := binary.BigEndian, crc32.MakeTable(crc32.Castagnoli)
	files, err := filepath.Glob(filepath.Join(dir, journalFiles))
	for _, file := range slices.Backward(files) {
		data, err := os.ReadFile(file)
		if err != nil {
			return 0, nil, err
		}
		for at := len(data) - fixedBytes; at >= 0; at-- {
			f := data[at:]
			if f[kindAt] != kindEntry && f[kindAt] != kindCarry || f[typeAt] != typeCommand {
				continue
			}
			end, shard := kindAt+int(order.Uint32(f)), sharding.Shard(order.Uint32(f[shardAt:]))
			if fixedBytes < end && end <= len(f) && order.Uint64(f[indexAt:]) <= applied[shard] &&
				crc32.Checksum(f[kindAt:end], castagnoli) == order.Uint32(f[checksumAt:]) {
				return shard, f[timeAt:end], nil
			}
		}
	}
	return 0, nil, err
}
