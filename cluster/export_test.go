package cluster

import (
	"github.com/manykv/manykv/cluster/internal/datadir"
	"github.com/manykv/manykv/cluster/internal/replica"
	"github.com/manykv/manykv/cluster/internal/space"
	"github.com/manykv/manykv/fsm"
	"github.com/manykv/manykv/raftlog"
	"github.com/manykv/manykv/sharding"
)

// What tests use of a node's internal packages.

func (n *Node) replica(s sharding.Shard) *replica.Replica       { return n.replicas.Get(s) }
func (n *Node) replicaSet() map[sharding.Shard]*replica.Replica { return n.replicas.All() }
func (n *Node) currentMap() *sharding.Map                       { return n.peers.Map() }
func (n *Node) founded() *datadir.Founding                      { return n.dir.Founded() }
func (n *Node) journalSize() raftlog.Stats                      { return n.logs.Stats() }

// The simulations of full disks are outside this package, because nodesim imports it.

func (n *Node) Replica(s sharding.Shard) *replica.Replica { return n.replica(s) }
func (n *Node) Store() *fsm.Store                         { return n.store }
func (n *Node) Disk() *space.Disk                         { return n.disk }
func (n *Node) DiskUse() space.Use                        { return n.diskUse() }
func (n *Node) InTrouble(r *replica.Replica) bool         { return n.condition(r).InTrouble() }

func (n *Node) CheckRoom(s sharding.Shard, commands [][]byte) error {
	return n.room.checkDisks(s, commands)
}
