package cluster

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/cluster/internal/datadir"
	"github.com/manykv/manykv/fsm"
	"github.com/manykv/manykv/raftlog"
	"github.com/manykv/manykv/sharding"
)

// Tools that read the data directory of a stopped node. They lock the directory and change nothing
// in it.

// ErrInUse means that another process has locked the data directory.
var ErrInUse = datadir.ErrInUse

// Package cmd/internal/recovery builds a new cluster with these types.
//
// This package is part of manykv's public API, and stays compatible across releases.
type (
	// StoppedNode is the data directory of a stopped node.
	StoppedNode = datadir.StoppedNode
	// StoppedReplica is the stored state of a shard on a stopped node.
	StoppedReplica = datadir.StoppedReplica
	// StoppedEntry is an entry of a stopped node's log.
	StoppedEntry = datadir.StoppedEntry
	// Member is the data directory of a member of a new cluster, while it is being filled.
	Member = datadir.NewDir
)

// OpenStopped opens the data directory of a stopped node.
func OpenStopped(dir string) (*StoppedNode, error) { return datadir.OpenStopped(dir) }

// CreateMember creates a node's data directory. dir must be empty or not exist.
func CreateMember(dir string, node sharding.NodeID, addr string) (*Member, error) {
	return datadir.CreateNew(dir, node, addr)
}

// DumpOptions selects the entries that DumpLog prints. The zero value selects all entries known to
// be committed, and prints the lengths and hashes of their values.
type DumpOptions struct {
	LogStore string          // as Config.LogStore; default: the one that the directory has
	Shard    *sharding.Shard // only this shard; nil: all
	From, To uint64          // range of indexes, both inclusive; To 0: to the end
	All      bool            // include entries not known to be committed
	Values   bool            // print whole values
}

// wants reports whether an entry matches the shard and the range of indexes.
func (o *DumpOptions) wants(shard sharding.Shard, index uint64) bool {
	return (o.Shard == nil || *o.Shard == shard) && index >= o.From && (o.To == 0 || index <= o.To)
}

// DumpLog prints the entries of a node's log, shard by shard, as JSON lines. An entry that bundles
// several commands gets a line for each. The log begins where it was truncated after the last
// snapshot. DumpLog knows that an entry is committed if the stored state includes it; after a
// crash, many more may be committed. It returns how many selected entries it omitted because they
// are not known to be committed.
func DumpLog(dir string, o DumpOptions, w io.Writer) (left int, err error) {
	store, err := datadir.OpenStoppedStore(dir)
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, store.Close()) }()
	if o.LogStore == "" {
		if o.LogStore, err = raftlog.StoreIn(dir); err != nil {
			return 0, err
		}
	}
	buffered := bufio.NewWriterSize(w, 1<<16)
	lines := json.NewEncoder(buffered)
	lines.SetEscapeHTML(false)
	applied := make(map[sharding.Shard]fsm.Position)
	err = raftlog.Read(raftlog.Config{Dir: dir, Store: o.LogStore}, func(number uint32, generation uint64, e *raft.Log) error {
		shard := sharding.Shard(number)
		if !o.wants(shard, e.Index) {
			return nil
		}
		position, ok := applied[shard]
		if !ok {
			if position, err = store.Position(shard); err != nil {
				return err
			}
			applied[shard] = position
		}
		committed := e.Index <= position.Index
		if !committed && !o.All {
			left++
			return nil
		}
		for _, line := range datadir.LogLines(e, o.Values) {
			line.Shard = shard
			line.Generation = generation
			line.Committed = committed
			if err := lines.Encode(line); err != nil {
				return err
			}
		}
		return nil
	})
	return left, errors.Join(err, buffered.Flush())
}

// ShardHash is the hash of a replica's state. Replicas of a shard at the same index have the same
// hash.
type ShardHash struct {
	Shard sharding.Shard `json:"shard"`
	Index uint64         `json:"index"` // index of the last applied entry
	Term  uint64         `json:"term"`
	Hash  string         `json:"hash"` // xxhash64 of all rows, in hex
	Rows  uint64         `json:"rows"`
}

// HashStore returns the hashes of the state machines that a node has stored, or only of one. It
// omits shards that have not applied anything.
func HashStore(ctx context.Context, dir string, only *sharding.Shard) (hashes []ShardHash, err error) {
	store, err := datadir.OpenStoppedStore(dir)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, store.Close()) }()
	shards, err := store.Shards(only)
	if err != nil {
		return nil, err
	}
	for _, shard := range shards {
		machine, err := store.Store.Machine(shard)
		if err != nil {
			return nil, err
		}
		if machine.Position().Index == 0 {
			continue
		}
		h, err := machine.Hash(ctx)
		if err != nil {
			return nil, err
		}
		hashes = append(hashes, ShardHash{Shard: shard, Index: h.Index, Term: h.Term, Hash: fmt.Sprintf("%016x", h.Hash), Rows: h.Rows})
	}
	return hashes, nil
}
