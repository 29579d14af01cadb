package replica

import (
	"context"
	"log/slog"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/cluster/internal/datadir"
	"github.com/manykv/manykv/cluster/internal/peer"
	"github.com/manykv/manykv/cluster/internal/readindex"
	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/fsm"
	"github.com/manykv/manykv/internal/background"
	"github.com/manykv/manykv/internal/health"
	"github.com/manykv/manykv/internal/host/uptime"
	"github.com/manykv/manykv/internal/memory"
	"github.com/manykv/manykv/internal/testhook/simhost"
	"github.com/manykv/manykv/raftlog"
	"github.com/manykv/manykv/sharding"
	"github.com/manykv/manykv/transport/raftnet"
)

// Config is what the replicas of a node share. All fields are required.
type Config struct {
	Catalogue *fsm.Catalogue // the state of the meta group
	Store     *fsm.Store
	Logs      *raftlog.Log
	Votes     *raftlog.Votes
	Applied   *datadir.Applied
	Net       raftnet.Config // without Holds, Covered, Stage, KeepCopy and LogState

	JournalBytes int64              // size of the log at which the replicas take snapshots
	Writes       *memory.Budget     // for writes in progress
	Budget       *background.Budget // paces bulk writes and expiry; may be nil
	Disk         disk               // may be nil
	Room         room               // may be nil
	Leadership   leadership

	Peers       Peers
	Confirmer   *readindex.Confirmer
	Dir         directory
	Format      format
	Uptime      uptime.Clock // the clock on which shard time runs
	Host        simhost.Host // for the wall clock; the zero value is the real one
	MetaApplied func()       // called after the catalogue may have changed
	Fatal       func(error)  // stops the node after a failed write
	Logger      *slog.Logger

	reached         func(step string) // for tests: called at each step of a split; may be nil
	maxSessionBytes int               // lower in tests; 0 means the constant
}

type disk interface {
	Free() int64
	Low() bool
}

type room interface {
	// CheckCopies returns why a shard has no disk space to write so many bytes for new TTLs, or nil.
	CheckCopies(s sharding.Shard, bytes int64) error
}

type leadership interface {
	// Successor returns the voter that should replace a leader that cannot serve its shard, or "". The voter
	// must have committed minCommit.
	Successor(ctx context.Context, leader *Replica, minCommit uint64) raft.ServerID
}

type format interface {
	// Version returns the cluster's format version.
	Version() int
}

type directory interface {
	Founded() *datadir.Founding
}

// Peers gives access to the other nodes; it is a *peer.Nodes.
type Peers interface {
	Self() peer.Self
	Map() *sharding.Map
	Health() health.View
	ConfirmedMap(ctx context.Context) (*sharding.Map, error)
	Progress(ctx context.Context, server raft.ServerID, s sharding.Shard) (peer.Progress, error)
	PrepareSplit(ctx context.Context, server raft.ServerID, s sharding.Shard) (peer.Progress, error)
	Entry(ctx context.Context, node sharding.NodeID, s sharding.Shard, index uint64) ([]byte, error)
	Staged(ctx context.Context, server raft.ServerID, s sharding.Shard) ([]byte, error)
	Clocks(ctx context.Context, node sharding.NodeID) ([]byte, error)
	ReadIndex(ctx context.Context, leader sharding.NodeID, s sharding.Shard) (uint64, error)
	ReplicaStatus(ctx context.Context, node sharding.NodeID, s sharding.Shard) (coordinator.ShardStatus, error)
	VerifyReplica(ctx context.Context, node sharding.NodeID, s sharding.Shard) error
	RequestCopy(ctx context.Context, node sharding.NodeID, s sharding.Shard, minIndex uint64) error
}
