package replica

import (
	"context"
	"encoding/binary"
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/cluster/internal/peer"
	"github.com/manykv/manykv/cluster/internal/readindex"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// ServeProgress serves peer.Nodes.Progress.
func (s *Set) ServeProgress(request []byte) ([]byte, error) {
	return s.serveProgress(request, func(*Replica) error { return nil })
}

// ServePrepareSplit serves peer.Nodes.PrepareSplit.
func (s *Set) ServePrepareSplit(request []byte) ([]byte, error) {
	return s.serveProgress(request, (*Replica).prepareSplit)
}

func (s *Set) serveProgress(request []byte, prepare func(*Replica) error) ([]byte, error) {
	server, shard, err := peer.DecodeProgressRequest(request)
	if err != nil {
		return nil, err
	}
	self := s.cfg.Peers.Self()
	if server != self.Server {
		return nil, fmt.Errorf("this is %s, not %s", self.Server, server)
	}
	if r := s.Get(shard); r != nil {
		if group := r.raft.Load(); group != nil && r.Can().Store {
			if err := prepare(r); err != nil {
				return nil, err
			}
			return r.progress(group).Append(nil), nil
		}
	}
	return nil, fmt.Errorf("node %s has no replica of shard %d running", self.Name, shard)
}

func (r *Replica) progress(group *raft.Raft) peer.Progress {
	c := r.condition()
	return peer.Progress{Joining: !c.can().Vote, Commit: group.CommitIndex(), Damaged: c.damage() != nil, Passive: c.passive}
}

// ServeStaged serves peer.Nodes.Staged.
func (s *Set) ServeStaged(request []byte) ([]byte, error) {
	_, shard, err := peer.DecodeProgressRequest(request)
	if err != nil {
		return nil, err
	}
	return s.cfg.Store.Staged(shard).Append([]byte{peer.WireVersion}), nil
}

// ServeReadIndexes confirms reads for replicas on other nodes.
func (s *Set) ServeReadIndexes(ctx context.Context, request []byte, level kv.Level) ([]byte, error) {
	d := peer.NewDecoder(request)
	shards := peer.DecodeShards(d)
	if err := d.Finish(); err != nil {
		return nil, err
	}
	replicas, leaders := make([]*Replica, len(shards)), make([]readindex.Leader, len(shards))
	for i, shard := range shards {
		replicas[i] = s.Get(shard)
		if replicas[i] != nil {
			leaders[i] = replicas[i]
		}
	}
	answer := []byte{peer.WireVersion}
	for i, k := range s.cfg.Confirmer.BeginAll(leaders, level) {
		code := kv.CodeUnavailable
		index := uint64(0)
		leader := sharding.NodeID("")
		if k != nil {
			var err error
			if index, err = k.Wait(ctx); err == nil {
				code = kv.CodeOK
			}
			leader = replicas[i].Leader()
		}
		answer = append(answer, byte(code))
		answer = binary.BigEndian.AppendUint64(answer, index)
		answer = codec.AppendString(answer, string(leader))
	}
	return answer, nil
}
