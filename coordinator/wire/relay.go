package wire

import (
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/sharding"
)

// maxRelayBytes limits a RelayRequest. The largest one, a user with kv.MaxGrants grants, is much smaller.
const maxRelayBytes = 128 << 10

// A relay adds these codes to those of transport.RemoteError. The numbers are part of the protocol.
const (
	CodeRelayNotSent  = 64 // the relay cannot reach the node, which did not get the call
	CodeRelayLost     = 65 // the node may have served the call, but the relay got no answer
	CodeRelayDeclined = 66 // the call was not served, for a reason that says nothing about the node's health
)

// CanRelay reports whether nodes relay a method. The other calls of clients can go to any node, which
// coordinates them. MethodRelay is not among these methods, so relays form no chains.
func CanRelay(method byte) bool {
	switch method {
	case MethodStatus, MethodNodes, MethodSplit, MethodUsers, MethodHash, MethodCheck:
		return true
	default:
		return false
	}
}

// A RelayRequest asks a node to pass a call on to a member of its cluster, which may be the node itself. The
// member's answer or error comes back unchanged.
//
//	version u8 · node string · method u8 · request
type RelayRequest struct {
	Node    sharding.NodeID
	Method  byte
	Request []byte
}

// Append appends the request's encoding.
func (r RelayRequest) Append(dst []byte) []byte {
	dst = codec.AppendString(append(dst, Version), string(r.Node))
	return append(append(dst, r.Method), r.Request...)
}

// DecodeRelayRequest reads a request for MethodRelay. The result refers to b.
func DecodeRelayRequest(b []byte) (RelayRequest, error) {
	d := NewDecoder(b)
	if len(b) > maxRelayBytes {
		d.Fail("a relayed call of %d bytes, at most %d are allowed", len(b), maxRelayBytes)
	}
	r := RelayRequest{Node: sharding.NodeID(d.String()), Method: d.U8(), Request: d.Rest()}
	if !CanRelay(r.Method) {
		d.Fail("method %d is not relayed, only calls for status, nodes, splits, users, hashes and checks are", r.Method)
	}
	return r, d.Finish()
}
