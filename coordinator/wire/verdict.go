package wire

import (
	"github.com/manykv/manykv/internal/codec"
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
	dst = codec.AppendString(append(dst, byte(v.Status)), string(v.Leader))
	return codec.AppendString(append(dst, byte(v.Code)), v.Detail)
}

// nameCache has the first names of nodes in a message, so that each is allocated only once.
type nameCache [4]sharding.NodeID

func (c *nameCache) intern(name []byte) sharding.NodeID {
	for i := range c {
		if c[i] == "" {
			c[i] = sharding.NodeID(name)
		}
		if string(c[i]) == string(name) {
			return c[i]
		}
	}
	return sharding.NodeID(name)
}

// decodeVerdict refuses an unknown status: if callers took it for "not proposed", they would send a
// write again.
func decodeVerdict(d *codec.Decoder, names *nameCache) Verdict {
	v := Verdict{Status: Status(d.U8()), Leader: names.intern(d.Bytes())}
	v.Code, v.Detail = kv.Code(d.U8()), d.String()
	if v.Status > StatusRefused || v.Status == StatusRefused && v.Code == kv.CodeOK {
		d.Fail("status %d with code %d", v.Status, v.Code)
	}
	return v
}

// decodeMetaVerdict also refuses StatusStaleMap, which is only for parts of batches.
func decodeMetaVerdict(d *codec.Decoder) Verdict {
	v := decodeVerdict(d, new(nameCache))
	if v.Status == StatusStaleMap {
		d.Fail("status %d of the meta group", v.Status)
	}
	return v
}
