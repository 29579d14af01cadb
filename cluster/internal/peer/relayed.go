package peer

import (
	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/transport/certs"
)

// maxCallerBytes is more than any identity or address takes.
const maxCallerBytes = 512

// RelayedCall is a client's call, together with what the relay knows from the client's connection:
//
//	version u8 · identity string · address string · wire.RelayRequest
type RelayedCall struct {
	Caller certs.Identity
	Addr   string // the caller's address, which is used only for the audit trail
	Call   wire.RelayRequest
}

// Append encodes a request of MethodRelayed.
func (r RelayedCall) Append(dst []byte) []byte {
	dst = codec.AppendString(append(dst, WireVersion), r.Caller.String())
	return r.Call.Append(codec.AppendString(dst, r.Addr))
}

// DecodeRelayedCall decodes a request of MethodRelayed. The result refers to b.
func DecodeRelayedCall(b []byte) (RelayedCall, error) {
	d := NewDecoder(b)
	identity, addr := d.Bytes(), d.Bytes()
	if size := max(len(identity), len(addr)); size > maxCallerBytes {
		d.Fail("an identity or address of %d bytes, at most %d are allowed", size, maxCallerBytes)
		return RelayedCall{}, d.Err()
	}
	caller, err := certs.ParseIdentity(string(identity))
	if err != nil {
		d.Fail("%v", err)
	}
	if d.Err() != nil {
		return RelayedCall{}, d.Err()
	}
	call, err := wire.DecodeRelayRequest(d.Rest())
	return RelayedCall{Caller: caller, Addr: string(addr), Call: call}, err
}
