package wire

import (
	"encoding/binary"
	"time"

	"github.com/manykv/manykv/internal/memory"
	"github.com/manykv/manykv/kv"
)

// MethodRead contains a request of another method and a consistency level:
//
//	request: version u8 · level u8 · method u8 · the method's request
//	answer:  version u8 · age in µs varint · the method's answer

// AppendRead encodes a request at a level.
func AppendRead(level kv.Level, method byte, request []byte) []byte {
	return append(append(memory.Buffer(3+len(request)), Version, byte(level), method), request...)
}

// DecodeRead decodes what AppendRead encoded.
func DecodeRead(b []byte) (level kv.Level, method byte, request []byte, err error) {
	d := NewDecoder(b)
	level, method = kv.Level(d.U8()), d.U8()
	if level > kv.Leader {
		d.Fail("%s", level)
	}
	if method != MethodParts && method != MethodBatch {
		d.Fail("reads by method %d", method)
	}
	request = d.Rest()
	return level, method, request, d.Finish()
}

// AppendAge encodes an answer with its age.
func AppendAge(age time.Duration, answer []byte) []byte {
	b := memory.Buffer(1 + binary.MaxVarintLen64 + len(answer))
	return append(binary.AppendUvarint(append(b, Version), uint64(age.Microseconds())), answer...)
}

// DecodeAge decodes what AppendAge encoded.
func DecodeAge(b []byte) (age time.Duration, answer []byte, err error) {
	d := NewDecoder(b)
	if us := d.Uvarint(); us >= uint64(kv.AgeUnknown.Microseconds()) {
		age = kv.AgeUnknown
	} else {
		age = time.Duration(us) * time.Microsecond
	}
	answer = d.Rest()
	return age, answer, d.Finish()
}
