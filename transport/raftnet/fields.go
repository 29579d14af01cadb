package raftnet

import (
	"encoding/binary"
	"math/bits"
	"time"

	"github.com/manykv/manykv/internal/codec"
)

// Lengths and numbers must have their shortest encoding, so that a message encodes to the same
// bytes from which it was decoded. The fuzz targets rely on that.

// number reads a varint.
func number(d *codec.Decoder) uint64 {
	before, v := d.Left(), d.Uvarint()
	shortest(d, before-d.Left(), v)
	return v
}

// slice reads a byte string. It returns nil if the string is empty.
func slice(d *codec.Decoder) []byte {
	before, b := d.Left(), d.Bytes()
	shortest(d, before-d.Left()-len(b), uint64(len(b)))
	if len(b) == 0 {
		return nil
	}
	return b
}

func shortest(d *codec.Decoder, bytes int, v uint64) {
	if want := (bits.Len64(v|1) + 6) / 7; bytes != want {
		d.Fail("a varint of %d bytes, want %d", bytes, want)
	}
}

// flags reads a byte in which only known bits are set.
func flags(d *codec.Decoder, known byte) byte {
	f := d.U8()
	if f&^known != 0 {
		d.Fail("unknown flags: got %#02x, want at most %#02x", f, known)
		return 0
	}
	return f
}

func appendFlag(dst []byte, set bool, flag byte) []byte { return append(dst, flagIf(set, flag)) }

func flagIf(set bool, flag byte) byte {
	if !set {
		return 0
	}
	return flag
}

// maxDuration limits the durations in messages, so that multiples of them cannot overflow.
const maxDuration = time.Hour

// duration reads a varint of microseconds.
func duration(d *codec.Decoder) time.Duration {
	micros := number(d)
	if micros > uint64(maxDuration.Microseconds()) {
		d.Fail("a duration of %d µs, want at most %v", micros, maxDuration)
		return 0
	}
	return time.Duration(micros) * time.Microsecond
}

func appendDuration(dst []byte, d time.Duration) []byte {
	return binary.AppendUvarint(dst, uint64(min(max(d, 0), maxDuration).Microseconds()))
}
