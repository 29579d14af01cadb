package peer

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/sharding"
)

// Calls to the current leader of a shard.

// ReplyKind is the result of such a call. The values are part of the protocol.
type ReplyKind uint8

// The kinds of replies.
const (
	ReplyDone      ReplyKind = 0
	ReplyStep      ReplyKind = 1 // one step was taken, which the text describes; call again
	ReplyWait      ReplyKind = 2 // nothing was done; the text says why
	ReplyNotLeader ReplyKind = 3 // another node leads; the text names it if it is known
)

// Reply is a leader's answer:
//
//	version u8 · kind u8 · text string
type Reply struct {
	Kind ReplyKind
	Text string
}

// Append encodes the reply.
func (v Reply) Append(dst []byte) []byte {
	return codec.AppendString(append(dst, WireVersion, byte(v.Kind)), v.Text)
}

// DecodeReply decodes the reply of a leader.
func DecodeReply(b []byte) (Reply, error) {
	d := NewDecoder(b)
	v := Reply{Kind: ReplyKind(d.U8()), Text: d.String()}
	if v.Kind > ReplyNotLeader {
		d.Fail("reply kind %d", v.Kind)
	}
	return v, d.Finish()
}

// AppendLeaderRequest encodes a request to a shard's leader; number is an epoch or a bucket ID,
// depending on the method:
//
//	version u8 · shard u32 · number u64
func AppendLeaderRequest(dst []byte, s sharding.Shard, number uint64) []byte {
	dst = binary.BigEndian.AppendUint32(append(dst, WireVersion), uint32(s))
	return binary.BigEndian.AppendUint64(dst, number)
}

// DecodeLeaderRequest decodes what AppendLeaderRequest has encoded.
func DecodeLeaderRequest(b []byte) (s sharding.Shard, number uint64, err error) {
	d := NewDecoder(b)
	s, number = sharding.Shard(d.U32()), d.U64()
	return s, number, d.Finish()
}

// AppendSplitRequest encodes the request to take the next step of a group's split: a leader request whose
// number has the child and, in the lowest 16 bits, its first slot.
func AppendSplitRequest(dst []byte, g *sharding.Group) []byte {
	return AppendLeaderRequest(dst, g.Shard, uint64(g.Child)<<16|uint64(g.ChildFirst))
}

// DecodeSplitRequest decodes what AppendSplitRequest has encoded.
func DecodeSplitRequest(b []byte) (s, child sharding.Shard, first uint16, err error) {
	s, split, err := DecodeLeaderRequest(b)
	return s, sharding.Shard(split >> 16), uint16(split), err
}

// NotLeader returns the reply for a shard that this node does not lead.
func (n *Nodes) NotLeader(s sharding.Shard) Reply {
	return Reply{Kind: ReplyNotLeader, Text: string(n.cfg.Replicas.Leader(s))}
}

// CallLeader calls the leader of a shard, which it finds like Coordinator.AskLeaderOnce.
func (n *Nodes) CallLeader(ctx context.Context, s sharding.Shard, method byte, request []byte) (v Reply, err error) {
	err = n.cfg.Coordinator.AskLeaderOnce(ctx, s, n.cfg.Replicas.Leader(s), func(ctx context.Context, node sharding.NodeID) (wire.Status, sharding.NodeID, error) {
		b, err := n.Call(ctx, node, method, request)
		if err == nil {
			v, err = DecodeReply(b)
		}
		switch {
		case err != nil:
			return wire.StatusServed, "", fmt.Errorf("shard %d: node %s: %w", s, node, err)
		case v.Kind == ReplyNotLeader:
			return wire.StatusNotLeader, sharding.NodeID(v.Text), nil
		}
		return wire.StatusServed, "", nil
	})
	return v, err
}

// AskLeader is CallLeader for operations of a single step. It returns the text of the reply.
func (n *Nodes) AskLeader(ctx context.Context, s sharding.Shard, method byte, request []byte) (string, error) {
	v, err := n.CallLeader(ctx, s, method, request)
	if err == nil && v.Kind != ReplyDone {
		err = errors.New(v.Text)
	}
	return v.Text, err
}

// Answer encodes the reply to a call of CallLeader: the text, or why nothing was done. The caller
// takes a reason for the leader's and asks nobody else, so any other node redirects it instead.
func (n *Nodes) Answer(s sharding.Shard, text string, err error) ([]byte, error) {
	v := Reply{Text: text}
	switch {
	case errors.Is(err, codec.ErrMalformed):
		return nil, err
	case errors.Is(err, ErrNotLeader), err != nil && n.cfg.Replicas.Leader(s) != n.cfg.Self.Name:
		v = n.NotLeader(s)
	case err != nil:
		v = Reply{Kind: ReplyWait, Text: err.Error()}
	}
	return v.Append(nil), nil
}

// Leader returns the presumed leader of a shard, or a node that may know it.
func (n *Nodes) Leader(s sharding.Shard) sharding.NodeID {
	return cmp.Or(n.cfg.Replicas.Leader(s), n.cfg.Coordinator.Leader(s))
}
