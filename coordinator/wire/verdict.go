package wire

import (
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// Verdict is the outcome of a request, or of a part of one. All answers contain it:
//
//	status u8 · leader string · code u8 · detail string
type Verdict struct {
	Status Status
	Leader sharding.NodeID // the leader, as far as the node knows; may be empty
	Code   kv.Code         // the reason for StatusRefused
	Detail string
}

// GetVerdict returns the verdict of any answer that embeds one.
func (v Verdict) GetVerdict() Verdict { return v }

func (v *Verdict) appendVerdict(dst []byte) []byte {
	dst = kv.AppendString(append(dst, byte(v.Status)), string(v.Leader))
	return kv.AppendString(append(dst, byte(v.Code)), v.Detail)
}

// decodeVerdict refuses an unknown status: if callers took it for "not proposed", they would send a
// write again.
// If the leader is the likely one, its name is not allocated again.
func decodeVerdict(d *kv.Decoder, likely sharding.NodeID) Verdict {
	v := Verdict{Status: Status(d.U8()), Leader: likely}
	if leader := d.Bytes(); string(leader) != string(likely) {
		v.Leader = sharding.NodeID(leader)
	}
	v.Code, v.Detail = kv.Code(d.U8()), d.String()
	if v.Status > StatusRefused || v.Status == StatusRefused && v.Code == kv.CodeOK {
		d.Fail("status %d with code %d", v.Status, v.Code)
	}
	return v
}

// decodeMetaVerdict also refuses StatusStaleMap, which is only for parts of batches.
func decodeMetaVerdict(d *kv.Decoder) Verdict {
	v := decodeVerdict(d, "")
	if v.Status == StatusStaleMap {
		d.Fail("status %d of the meta group", v.Status)
	}
	return v
}
