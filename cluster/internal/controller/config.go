package controller

import (
	"context"
	"log/slog"
	"time"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/cluster/internal/datadir"
	"github.com/manykv/manykv/cluster/internal/event"
	"github.com/manykv/manykv/cluster/internal/peer"
	"github.com/manykv/manykv/coordinator/fault"
	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/fsm"
	"github.com/manykv/manykv/sharding"
)

// Config is what a Controller needs from its node.
type Config struct {
	Self       sharding.NodeID
	Catalogue  *fsm.Catalogue
	Replicas   replicas
	Leadership leadership
	Peers      peers
	Gossip     gossip
	Network    network
	Processes  processes
	Disks      disks
	Member     member

	AutoSplit     bool          // whether this node's setting allows automatic splits
	HealAfter     time.Duration // the downtime after which a node is lost; 0 means never
	KeepSlowNodes bool          // whether the slow policy is switched off
	RedisBuckets  []string      // the names in this node's setting redis_databases

	Dir            *datadir.Dir
	AllowedVersion int             // newest format version to upgrade to
	CountBuckets   bool            // buckets are numbered from 1 for kvtest
	Faults         *fault.Injector // nil in production

	Logger *slog.Logger
	Events event.Recorder
}

type replicas interface {
	// Meta returns the node's replica of the meta group, or nil if it has none.
	Meta() Replica
	// HearsMetaLeader reports whether that replica receives changes from a leader.
	HearsMetaLeader() bool
}

type leadership interface {
	Stopping() bool
}

type gossip interface {
	Alive(sharding.NodeID) bool
	// MapEpoch returns the epoch of the map that a node has announced, or 0 if it has none.
	MapEpoch(sharding.NodeID) (epoch uint64, alive bool)
}

type network interface {
	// Connected reports whether this node has a connection to another, which it may have when gossip is cut.
	Connected(sharding.NodeID) bool
	// RequirePeers makes the transport refuse nodes that do not support a version.
	RequirePeers(version int) error
}

type processes interface {
	// Accepted returns the last start that another node has announced.
	Accepted(raft.ServerID) datadir.Process
}

type disks interface {
	// Exhausted reports whether a node has stopped taking data because of its disk.
	Exhausted(sharding.NodeID) bool
}

type member interface {
	// JoinableNode returns the node at an address if it can join this cluster.
	JoinableNode(ctx context.Context, addr string) (sharding.Node, error)
}

// Replica is a replica of the meta group, whose state is the catalogue.
type Replica interface {
	Leads() bool
	// Confirmed waits until the catalogue includes all earlier decisions. The replica must lead.
	Confirmed(context.Context) (index uint64, err error)
	// Propose returns the results of the commands in order. If some were not proposed, their
	// results are missing at the end.
	Propose(ctx context.Context, commands [][]byte) ([]wire.Result, error)
}

// peers are the other nodes. Calls to this node take the same path.
type peers interface {
	Map() *sharding.Map
	Leader(sharding.Shard) sharding.NodeID // or a node that may know the leader
	NotLeader(sharding.Shard) peer.Reply   // names the leader, if this node's replica knows it
	Call(ctx context.Context, node sharding.NodeID, method byte, request []byte) ([]byte, error)
	CallLeader(ctx context.Context, s sharding.Shard, method byte, request []byte) (peer.Reply, error)
	Patience(limit time.Duration) time.Duration // extends a limit for slow disks
}
