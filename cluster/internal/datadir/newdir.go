package datadir

import (
	"crypto/rand"
	"errors"
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/fsm"
	"github.com/manykv/manykv/raftlog"
	"github.com/manykv/manykv/sharding"
)

// NewDir is the data directory of a member of a new cluster, while it is being filled. No node can
// start with it before Complete has returned.
type NewDir struct {
	Node  sharding.Node
	Store *fsm.Store
	// Epochs has, by shard, the epochs of the states in Store.
	Epochs [sharding.ShardLimit + 1]Epoch

	dir *Dir
}

// CreateNew creates the data directory for a node of a new cluster. dir must be empty or not exist.
func CreateNew(dir string, node sharding.NodeID, addr string) (*NewDir, error) {
	locked, err := lockDir(dir)
	if err != nil {
		return nil, err
	}
	if err := locked.createStoreDir(); err != nil {
		return nil, errors.Join(err, locked.Close())
	}
	n := &NewDir{Node: sharding.Node{ID: node, Storage: RandomID(), Addr: addr}, dir: locked}
	n.Store, err = fsm.Open(fsm.Config{Dir: n.dir.Path(StoreDir), Fatal: func(error) {}}) // later calls return it, too
	if err != nil {
		return nil, errors.Join(err, n.Close())
	}
	return n, nil
}

// Close closes the directory.
func (n *NewDir) Close() (err error) {
	if n.Store != nil {
		err = n.Store.Close()
	}
	return errors.Join(err, n.dir.Close())
}

// Complete finishes and closes the directory. The node becomes a member of the cluster with the
// given map, in which each shard has one replica. The states of the replicas are in Store. founder
// is the node with the meta group.
func (n *NewDir) Complete(of *sharding.Map, founder sharding.Node, version int, users bool) error {
	if err := n.complete(of); err != nil {
		return errors.Join(err, n.Close())
	}
	id := Identity{
		Version: version, Node: n.Node.ID, Storage: n.Node.Storage, Founded: true, Risen: version, Users: users,
		Promise: &Founding{Cluster: of.Cluster, Nodes: []sharding.Node{founder}, Shards: len(of.Groups), Replicas: of.Replicas, Lanes: of.Lanes},
	}
	rand.Read(id.ResetKey[:]) // never fails: it crashes the program instead
	err := n.Store.Close()
	if err == nil {
		err = n.dir.save(id)
	}
	if err == nil {
		err = n.saveEpochs()
	}
	return errors.Join(err, n.dir.Close())
}

// saveEpochs needs the identity, to which the checksums belong.
func (n *NewDir) saveEpochs() error {
	a, err := n.dir.OpenApplied(0, nil)
	if err != nil {
		return err
	}
	for shard, e := range n.Epochs {
		if err == nil && e.Term > 0 {
			err = a.NoteWallEpoch(sharding.Shard(shard), e)
		}
	}
	return errors.Join(err, a.Close())
}

// complete writes what belongs to the store: an empty journal and, for each replica, a snapshot at
// the position of its state.
func (n *NewDir) complete(of *sharding.Map) (err error) {
	logs, err := raftlog.Open(raftlog.Config{Dir: n.dir.Path("")})
	if err != nil {
		return err
	}
	if err := logs.Close(); err != nil {
		return err
	}
	votes, err := raftlog.OpenVotes(raftlog.VotesConfig{Path: n.dir.Path(VotesFile)})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, votes.Close()) }()
	for s := range sharding.Shard(len(of.Groups) + 1) {
		if !of.Group(s).Holds(n.Node.ID) {
			// The node may get a replica of this shard later, but is not one of its founders.
			if err := VotingJoining.Record(votes.Shard(uint32(s))); err != nil {
				return err
			}
			continue
		}
		if err := n.found(s, votes.Shard(uint32(s))); err != nil {
			return fmt.Errorf("shard %d: %w", s, err)
		}
	}
	return nil
}

// found makes this node the only voter of a shard.
func (n *NewDir) found(s sharding.Shard, votes *raftlog.ShardVotes) error {
	m, err := n.Store.Machine(s)
	if err != nil {
		return err
	}
	at := m.Position()
	self := raft.Server{ID: ServerOf(n.Node), Address: raft.ServerAddress(ServerOf(n.Node))}
	note := SnapshotNote{
		Index: at.Index, Term: at.Term, State: at.Index, Installed: true,
		ConfigIndex: at.Index, Config: raft.Configuration{Servers: []raft.Server{self}},
	}
	return errors.Join(votes.SetUint64(CurrentTerm, at.Term), votes.Set(KeySnapshot, note.Append(nil)))
}
