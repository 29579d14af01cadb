package wire

import (
	"encoding/binary"

	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/sharding"
)

// NodeOp is the operation of a node request.
type NodeOp uint8

// The node operations. The numbers are part of the protocol.
const (
	NodeAdd      NodeOp = 1 // add the node that answers at Addr
	NodeRemove   NodeOp = 2 // remove Node, after its replicas have moved to others
	NodeReplace  NodeOp = 3 // let the node that answers at Addr take the place of Node
	NodeDrain    NodeOp = 4 // move leaders and clients away from Node
	NodeUndrain  NodeOp = 5 // undo NodeDrain
	NodeRegroup  NodeOp = 6 // group the nodes in copysets
	NodeReplicas NodeOp = 7 // set the number of replicas of each data shard
)

// A NodeRequest goes to the leader of the meta group:
//
//	version u8 · op u8 · node string · addr string · heir string · replicas u8 if op is NodeReplicas
type NodeRequest struct {
	Op   NodeOp
	Node sharding.NodeID // the node to remove, replace, drain or undrain
	Addr string          // add and replace: the new node's "host:port"
	Heir sharding.NodeID // remove: preferred new node for its replicas; empty: any node

	Replicas uint8 // the new number, for NodeReplicas
}

// MaxAddr is the maximum length of an address: the longest DNS name, a colon and a port.
const MaxAddr = 255 + 6

// DecodeNodeRequest reads a node request.
func DecodeNodeRequest(b []byte) (NodeRequest, error) {
	d := NewDecoder(b)
	r := NodeRequest{Op: NodeOp(d.U8()), Node: sharding.NodeID(d.String()), Addr: d.String(), Heir: sharding.NodeID(d.String())}
	if r.Op == NodeReplicas {
		r.Replicas = d.U8()
	}
	if r.Op < NodeAdd || r.Op > NodeReplicas {
		d.Fail("node operation %d", r.Op)
	}
	if len(r.Addr) > MaxAddr {
		d.Fail("an address of %d bytes, at most %d are allowed", len(r.Addr), MaxAddr)
	}
	return r, finishWithExtensions(d)
}

// Append appends the request's encoding.
func (r NodeRequest) Append(dst []byte) []byte {
	dst = codec.AppendString(append(dst, Version, byte(r.Op)), string(r.Node))
	dst = codec.AppendString(codec.AppendString(dst, r.Addr), string(r.Heir))
	if r.Op == NodeReplicas {
		dst = append(dst, r.Replicas)
	}
	return dst
}

// A NodeAnswer is
//
//	version u8 · status u8 · leader string · code u8 · detail string
type NodeAnswer struct{ Verdict }

// DecodeNodeAnswer reads a node answer.
func DecodeNodeAnswer(b []byte) (NodeAnswer, error) {
	d := NewDecoder(b)
	a := NodeAnswer{decodeMetaVerdict(d)}
	return a, finishWithExtensions(d)
}

// Append appends the answer's encoding.
func (a NodeAnswer) Append(dst []byte) []byte { return a.appendVerdict(append(dst, Version)) }

// A SplitAnswer is
//
//	version u8 · status u8 · leader string · code u8 · detail string · child u32
type SplitAnswer struct {
	Verdict
	Child sharding.Shard // the new shard, if the request was served
}

// DecodeSplitAnswer reads the answer to a request to split a shard.
func DecodeSplitAnswer(b []byte) (SplitAnswer, error) {
	d := NewDecoder(b)
	a := SplitAnswer{decodeMetaVerdict(d), sharding.Shard(d.U32())}
	return a, finishWithExtensions(d)
}

// Append appends the answer's encoding.
func (a SplitAnswer) Append(dst []byte) []byte {
	return binary.BigEndian.AppendUint32(a.appendVerdict(append(dst, Version)), uint32(a.Child))
}
