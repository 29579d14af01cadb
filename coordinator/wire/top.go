package wire

import (
	"encoding/binary"

	"github.com/manykv/manykv/internal/codec"
)

// A TopRequest asks what clients are doing. The answer is the JSON of a kv.Top.
//
//	version u8 · bucket string · rows u32
//
// Nodes send each other an empty request instead, to which each answers with its own samples.
type TopRequest struct {
	Bucket string // empty: all that the caller may read
	Rows   uint32 // of each list
}

// DecodeTopRequest reads a request of MethodTop.
func DecodeTopRequest(b []byte) (TopRequest, error) {
	d := NewDecoder(b)
	r := TopRequest{Bucket: d.String(), Rows: d.U32()}
	return r, finishWithExtensions(d)
}

// Append appends the request's encoding.
func (r TopRequest) Append(dst []byte) []byte {
	return binary.BigEndian.AppendUint32(codec.AppendString(append(dst, Version), r.Bucket), r.Rows)
}
