package catalogue

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2"

	"github.com/manykv/manykv/fsm/internal/logentry"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// These commands change the map. Commands that say how a node should be can be repeated: they
// succeed if nothing is left to change. Commands about a move or a split carry the epoch of the map on
// which they were decided, and are refused if the map has another one. So two drivers of moves, or one
// with an old map, cannot interfere with each other; after kv.ErrConflict, they read the map again.

// mapChange returns the map that a command makes of m, or m itself if nothing changes. If the
// command is malformed, which changeMap checks, it may return anything.
type mapChange func(m *sharding.Map, body *codec.Decoder) (*sharding.Map, error)

var mapChanges = map[codec.Kind]mapChange{
	codec.KindNodeAddr:    nodeChange(refuseNode),
	codec.KindAddNode:     nodeChange(addNode),
	codec.KindRemoveNode:  removeNode,
	codec.KindReplaceNode: nodeChange(replaceNode),
	codec.KindForgetNode:  forgetNode,
	codec.KindMove:        shardChange(move),
	codec.KindMoved:       shardChange(completeMove),
	codec.KindAbort:       shardChange(abortMove),
}

func (s *State) changeMap(b *pebble.Batch, body *codec.Decoder, change mapChange) (Result, error) {
	m, err := change(s.Map, body)
	if malformed := body.Finish(); malformed != nil {
		err = malformed
	}
	if err == nil && m != s.Map && s.Version < codec.GrowthVersion {
		err = checkOlderLimits(s.Map, m)
	}
	switch {
	case errors.Is(err, kv.ErrConflict):
		return Result{Err: err, Value: s.Map.Epoch}, nil
	case errors.Is(err, kv.ErrExists), errors.Is(err, kv.ErrAccessDenied):
		return Result{Err: err}, nil
	case err != nil:
		return Result{Err: logentry.Invalid(err)}, nil
	case m == s.Map:
		return Result{}, nil
	}
	return Result{}, s.setMap(b, m)
}

// checkOlderLimits refuses a change of the map that programs before codec.GrowthVersion refuse.
func checkOlderLimits(before, m *sharding.Map) error {
	var what string
	switch g := m.Splitting(); {
	case len(m.Moves()) > 1:
		what = "more than one move at a time"
	case len(m.Nodes) > max(len(before.Nodes), sharding.MaxNodes):
		what = fmt.Sprintf("more than %d nodes", sharding.MaxNodes)
	case g != nil && g.Child > sharding.MaxShards:
		what = fmt.Sprintf("more than %d shards", sharding.MaxShards)
	default:
		return nil
	}
	return fmt.Errorf("%s before the cluster has format version %d", what, codec.GrowthVersion)
}

// maxAddrBytes is the maximum length of a node's address: 253 bytes for a host name and five for a
// port.
const maxAddrBytes = 253 + 1 + 5

// appendNode appends a command about a node: id string · storage u64 · its address or zone string.
func appendNode(dst []byte, kind codec.Kind, id sharding.NodeID, storage uint64, value string) []byte {
	dst = codec.AppendString(codec.AppendHeader(dst, kind), string(id))
	dst = binary.BigEndian.AppendUint64(dst, storage)
	return codec.AppendString(dst, value)
}

// nodeChange returns the change for a command with a node and its address. For a member with the same data
// directory, it records the address. For any other node, onUnknown decides.
func nodeChange(onUnknown func(*sharding.Map, sharding.Node) (*sharding.Map, error)) mapChange {
	return func(m *sharding.Map, body *codec.Decoder) (*sharding.Map, error) {
		n := sharding.Node{ID: sharding.NodeID(body.String()), Storage: body.U64(), Addr: body.String()}
		switch known, ok := m.Node(n.ID); {
		case n.Addr == "" || len(n.Addr) > maxAddrBytes:
			return nil, fmt.Errorf("an address of %d bytes, want 1 to %d", len(n.Addr), maxAddrBytes)
		case !ok || known.Storage != n.Storage:
			return onUnknown(m, n)
		case known.Addr == n.Addr:
			return m, nil
		}
		next := m.WithAddr(n.ID, n.Addr)
		return next, next.Validate() // the epoch can overflow, because an init command may set any
	}
}

// AppendNodeAddr appends the command that records a node's address. It fails with kv.ErrInvalid if
// the node does not exist, and with kv.ErrAccessDenied if storage is not the recorded one, because
// a wiped directory must not return under the old identity.
//
//	node-addr  id string · storage u64 · addr string
func AppendNodeAddr(dst []byte, id sharding.NodeID, storage uint64, addr string) []byte {
	return appendNode(dst, codec.KindNodeAddr, id, storage, addr)
}

func refuseNode(m *sharding.Map, n sharding.Node) (*sharding.Map, error) {
	if known, ok := m.Node(n.ID); ok {
		return nil, fmt.Errorf("%w: node %q with storage %016x, want %016x", kv.ErrAccessDenied, n.ID, n.Storage, known.Storage)
	}
	return nil, fmt.Errorf("node %q is not a member of the cluster", n.ID)
}

// AppendAddNode appends the command that adds a node to the cluster; moves then bring it replicas.
// For a member with the same data directory it only records the address; a leaving node keeps
// leaving. It fails with kv.ErrExists if a node of that name has another data directory.
//
//	add-node  id string · storage u64 · addr string
func AppendAddNode(dst []byte, n sharding.Node) []byte {
	return appendNode(dst, codec.KindAddNode, n.ID, n.Storage, n.Addr)
}

func addNode(m *sharding.Map, n sharding.Node) (*sharding.Map, error) {
	if known, ok := m.Node(n.ID); ok {
		return nil, fmt.Errorf("%w: node %q with storage %016x, not %016x; to give it another data directory, replace it", kv.ErrExists, n.ID, known.Storage, n.Storage)
	}
	return m.WithNode(n)
}

// AppendReplaceNode appends the command that gives a node another data directory. The node's
// replicas are gone and must be copied again. The command fails with kv.ErrInvalid if the node does
// not exist.
//
//	replace-node  id string · storage u64 · addr string
func AppendReplaceNode(dst []byte, id sharding.NodeID, storage uint64, addr string) []byte {
	return appendNode(dst, codec.KindReplaceNode, id, storage, addr)
}

func replaceNode(m *sharding.Map, n sharding.Node) (*sharding.Map, error) {
	return m.WithStorage(n.ID, n.Storage, n.Addr)
}

// AppendRemoveNode appends the command that makes a node leave: moves take its replicas away,
// preferably to heir unless that is "". It fails with kv.ErrInvalid if the node does not exist, if
// heir does not exist or is leaving itself, or if no node would stay.
//
//	remove-node  id string · heir string
func AppendRemoveNode(dst []byte, id, heir sharding.NodeID) []byte {
	dst = codec.AppendString(codec.AppendHeader(dst, codec.KindRemoveNode), string(id))
	return codec.AppendString(dst, string(heir))
}

func removeNode(m *sharding.Map, body *codec.Decoder) (*sharding.Map, error) {
	id, heir := sharding.NodeID(body.String()), sharding.NodeID(body.String())
	if n, ok := m.Node(id); ok && n.Leaving && n.Heir == heir {
		return m, nil
	}
	return m.WithLeaving(id, heir)
}

// AppendForgetNode appends the command that removes a node from the map after it has lost its last
// replica. It fails with kv.ErrInvalid if the node still has a replica or is not leaving. If the
// node does not exist, it changes nothing.
//
//	forget-node  id string
func AppendForgetNode(dst []byte, id sharding.NodeID) []byte {
	return codec.AppendString(codec.AppendHeader(dst, codec.KindForgetNode), string(id))
}

func forgetNode(m *sharding.Map, body *codec.Decoder) (*sharding.Map, error) {
	id := sharding.NodeID(body.String())
	if _, ok := m.Node(id); !ok {
		return m, nil
	}
	return m.WithoutNode(id)
}

// appendAt appends the start of a command about a move or a split: epoch u64 · shard u32.
func appendAt(dst []byte, kind codec.Kind, epoch uint64, shard sharding.Shard) []byte {
	dst = binary.BigEndian.AppendUint64(codec.AppendHeader(dst, kind), epoch)
	return binary.BigEndian.AppendUint32(dst, uint32(shard))
}

// shardChange returns the change for a command that appendAt began; change reads the rest. It returns
// kv.ErrConflict if the command was decided on another map.
func shardChange(change func(*sharding.Map, sharding.Shard, *codec.Decoder) (*sharding.Map, error)) mapChange {
	return func(m *sharding.Map, body *codec.Decoder) (*sharding.Map, error) {
		epoch, shard := body.U64(), sharding.Shard(body.U32())
		next, err := change(m, shard, body) // even after a conflict, because changeMap refuses unread bytes
		if epoch != m.Epoch {
			return nil, fmt.Errorf("%w: decided on the map of epoch %d, this is %d", kv.ErrConflict, epoch, m.Epoch)
		}
		return next, err
	}
}

// AppendMove appends the command that starts a move. It fails with kv.ErrConflict if the map has
// another epoch, which is in the Result, and with kv.ErrInvalid if the move is impossible.
//
//	move  epoch u64 · shard u32 · adding string · removing string
func AppendMove(dst []byte, epoch uint64, mv sharding.Move) []byte {
	dst = appendAt(dst, codec.KindMove, epoch, mv.Shard)
	return codec.AppendString(codec.AppendString(dst, string(mv.Adding)), string(mv.Removing))
}

func move(m *sharding.Map, shard sharding.Shard, body *codec.Decoder) (*sharding.Map, error) {
	return m.WithMove(sharding.Move{Shard: shard, Adding: sharding.NodeID(body.String()), Removing: sharding.NodeID(body.String())})
}

// AppendMoved appends the command that completes a shard's move. It fails with kv.ErrConflict as
// for AppendMove, and with kv.ErrInvalid if the shard is not moving.
//
//	moved  epoch u64 · shard u32
func AppendMoved(dst []byte, epoch uint64, shard sharding.Shard) []byte {
	return appendAt(dst, codec.KindMoved, epoch, shard)
}

func completeMove(m *sharding.Map, shard sharding.Shard, _ *codec.Decoder) (*sharding.Map, error) {
	return m.WithMoved(shard)
}

// AppendAbort appends the command that cancels a shard's move. It fails with kv.ErrConflict as for
// AppendMove, and with kv.ErrInvalid if the shard is not moving.
//
//	abort  epoch u64 · shard u32
func AppendAbort(dst []byte, epoch uint64, shard sharding.Shard) []byte {
	return appendAt(dst, codec.KindAbort, epoch, shard)
}

func abortMove(m *sharding.Map, shard sharding.Shard, _ *codec.Decoder) (*sharding.Map, error) {
	return m.WithAbort(shard)
}
