package cluster

import (
	"context"
	"errors"
	"fmt"

	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/fsm"
	"github.com/manykv/manykv/sharding"
)

// serveHash returns the hash of one replica's state, for which it reads all of that state.
func (n *Node) serveHash(ctx context.Context, request []byte) ([]byte, error) {
	if q, err := wire.DecodeHashAtRequest(request); err == nil {
		return n.serveHashAt(ctx, q)
	}
	shard, err := wire.DecodeShardRequest(request)
	if err != nil {
		return nil, err
	}
	m, err := n.machineOf(shard)
	if err != nil {
		return nil, err
	}
	h, err := m.Hash(ctx)
	if err != nil {
		return nil, err
	}
	return hashAnswer(h).Append(nil), nil
}

func (n *Node) serveHashAt(ctx context.Context, q wire.HashAtRequest) ([]byte, error) {
	m, err := n.machineOf(q.Shard)
	if err != nil {
		return nil, err
	}
	h, err := m.HashAt(ctx, q.Index, q.Timeout)
	missed := errors.Is(err, fsm.ErrMissedIndex)
	if missed {
		h.Index = m.Position().Index
	} else if err != nil {
		return nil, err
	}
	return wire.HashAtAnswer{HashAnswer: hashAnswer(h), Missed: missed}.Append(nil), nil
}

func (n *Node) machineOf(shard sharding.Shard) (fsm.Machine, error) {
	r := n.replicas.Get(shard)
	if r == nil {
		return nil, fmt.Errorf("node %s has no replica of shard %d", n.self.Name, shard)
	}
	return r.Machine(), nil
}

func hashAnswer(h fsm.StateHash) wire.HashAnswer {
	return wire.HashAnswer{Index: h.Index, Term: h.Term, Hash: h.Hash, Rows: h.Rows}
}
